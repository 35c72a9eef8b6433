"""Strict clusters (`--voters`): linearizable writes, decided by CASPaxos (docs/extras/consensus.md)."""
