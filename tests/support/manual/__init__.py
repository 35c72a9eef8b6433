"""Parse and run the examples of the manual."""
