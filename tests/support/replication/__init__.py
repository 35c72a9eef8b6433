"""The replication core and its exchanges, without I/O."""
