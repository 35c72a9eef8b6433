"""Expiry of temporary overrides (`onevalue set --for`) by any surviving host, and the health check for clock skew."""
