"""Revert an earlier write, and keep the changes that were made since. Start with planning.py."""
