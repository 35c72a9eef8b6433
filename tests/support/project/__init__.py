"""Inspect the project's own files."""
