"""Simulated clusters for unit tests."""
