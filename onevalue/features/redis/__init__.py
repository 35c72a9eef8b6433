"""The Redis protocol (`--redis`)."""
