"""`onevalue status` and `onevalue dismiss`. Start at command.py."""
