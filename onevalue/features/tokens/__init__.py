"""Scoped tokens, which administrators create and revoke for the whole cluster (docs/tokens.md)."""
