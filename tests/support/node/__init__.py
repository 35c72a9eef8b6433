"""Assemble a node in the test's process."""
