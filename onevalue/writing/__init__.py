"""The path of a client's write, from its request to its commit.

Start with writer.py, which lists the steps. One of three committers (committers.py) validates and commits the write:
locally, by consensus, or as a dry run.

group_commit.py decides which waiting writes share the next transaction, and in which order.
"""
