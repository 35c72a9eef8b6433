"""The seeds of the simulation campaign that the test suite runs."""

SMOKE_SEEDS = (2, 4, 14)
"""Short runs that cover rollouts, encryption and large values."""
SEEDS = (*SMOKE_SEEDS, 8, 13, 16, 18, 141)
"""Seed 16 writes single keys, and seed 141 has a WAN."""
