"""Prometheus metrics (docs/operations/monitoring.md)."""
