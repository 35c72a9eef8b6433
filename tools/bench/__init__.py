"""Benchmarks of real processes on loopback addresses. Each module describes its method."""
