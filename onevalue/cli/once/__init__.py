"""`onevalue once`."""
