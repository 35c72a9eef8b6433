"""`onevalue diff` and `onevalue apply`: keep settings in a file."""
