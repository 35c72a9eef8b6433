"""`onevalue diff` and `onevalue apply`: keep settings in a file. This is client code, which nodes never load."""
