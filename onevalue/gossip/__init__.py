"""The built-in gossip engine, which makes this node a member of a Serf cluster.

`service` is its Twisted service. The pure core is `serf`, on top of memberlist's SWIM in `swim`, and `wire` encodes
their messages.
"""
