"""A node's HTTP service in memory."""
