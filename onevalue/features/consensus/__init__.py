"""Strict clusters (`--voters`): CASPaxos decides each write, so one of several writers wins (docs/strict.md)."""
