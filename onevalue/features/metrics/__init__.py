"""The metrics of a node, for Prometheus (docs/http.md, "Metrics")."""
