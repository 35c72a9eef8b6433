"""Example flags, and in-memory nodes that serve them."""
