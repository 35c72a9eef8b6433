"""Tests of `onevalue.document`."""
