"""The document as a state-based CRDT, without I/O. Start with `causal.py` and `merging.py`."""
