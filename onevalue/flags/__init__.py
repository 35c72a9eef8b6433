"""Feature flags: what a document means to the programs that check it. No I/O; used by both nodes and clients."""
