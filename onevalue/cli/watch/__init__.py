"""`onevalue watch`."""
