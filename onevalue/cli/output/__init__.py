"""Format values and changes for a terminal or a pipe."""
