"""Tests of `onevalue.features`."""
