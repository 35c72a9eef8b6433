"""Shared building blocks: errors, types, members, addresses, limits, secrets and small utilities."""
