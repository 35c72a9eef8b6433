"""Prometheus metrics (docs/operations/prometheus.md)."""
