"""Scoped tokens, which administrators create and revoke for the whole cluster (docs/operations/tokens.md)."""
