"""Prometheus metrics (docs/monitoring.md)."""
