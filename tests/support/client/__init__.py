"""Nodes and connections for tests of the Python clients."""
