"""States, writers and journals."""
