"""Tests of scoped tokens."""
