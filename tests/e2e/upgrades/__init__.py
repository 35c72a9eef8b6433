"""The previous release: its nodes, clients and data."""
