"""Tests of `onevalue diff` and `onevalue apply`."""
