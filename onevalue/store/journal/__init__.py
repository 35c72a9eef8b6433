"""The durable copy of the value and its history, in SQLite. Start with `journal.py`."""
