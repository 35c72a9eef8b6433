"""The wire formats of memberlist and Serf: bytes to messages and back (docs/internals/gossip-wire.md).

`encryption` opens a packet, and `packets` reads the messages in it. `streams` does both for one side of a TCP
connection. The messages are in `memberlist_messages`; the body of a user message is one of Serf's, in `serf_messages`.
"""
