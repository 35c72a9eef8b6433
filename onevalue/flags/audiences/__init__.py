"""Audiences: who gets a flag, according to its `enabled_for` and `disabled_for`."""
