"""The replicated document: its states, local writes and the journal. Start with `store.py` and `writer.py`."""
