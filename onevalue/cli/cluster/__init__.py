"""Set up a cluster, and manage its members and keys."""
