"""Tests of `onevalue.health`."""
