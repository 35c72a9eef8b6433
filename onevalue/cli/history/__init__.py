"""`onevalue history` and `onevalue undo`."""
