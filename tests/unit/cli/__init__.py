"""Tests of `onevalue.cli`."""
