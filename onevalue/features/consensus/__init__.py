"""Strict clusters (`--voters`): linearizable writes, decided by CASPaxos (docs/strict.md)."""
