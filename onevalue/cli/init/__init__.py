"""`onevalue init`, which creates the secrets of a new cluster. Start at `command.py`."""
