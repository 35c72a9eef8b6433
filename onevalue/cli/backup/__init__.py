"""`onevalue backup` and `onevalue restore`."""
