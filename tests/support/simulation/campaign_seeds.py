"""The seeds of the simulation campaign that the test suite runs."""

SMOKE_SEEDS = (2, 4, 14)
"""Short runs that cover rollouts, encryption and large values."""
SEEDS = (*SMOKE_SEEDS, 8, 13, 16, 18, 141, 0, 1, 3, 5, 11, 12, 15, 17)
"""Seed 16 writes single keys, and seed 141 has a WAN. The seeds after it have larger clusters, and more writes."""
