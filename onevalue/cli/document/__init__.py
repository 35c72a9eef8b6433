"""`onevalue get`, `set`, `edit` and `check`."""
