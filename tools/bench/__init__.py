"""Benchmarks of real processes on loopback addresses. docs/benchmarks.md describes the method."""
