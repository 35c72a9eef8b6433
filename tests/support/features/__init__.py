"""In-memory nodes with one feature each."""
