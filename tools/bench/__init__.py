"""Benchmarks of real processes on loopback addresses. docs/reference/benchmarks.md describes the method."""
