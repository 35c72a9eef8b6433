"""The document as a state-based CRDT. Start with `causal.py` and `merging.py`. Pure."""
