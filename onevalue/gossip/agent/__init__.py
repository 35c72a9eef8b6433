"""A node beside a Serf agent (`--engine agent`): the agent on this host has the members, and this node uses them.

Begin with `engine`; `client` keeps the connection, `requests` asks, `views` understands the answers. The messages are
those of Serf's agent RPC (gossip-wire.md 6), in `rpc`, and `flow` bounds what comes in and goes out.
"""
