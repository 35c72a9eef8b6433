"""Tests of `onevalue.flags`."""
