"""Voters in memory, for strict clusters and tasks."""
