"""Tasks that run on exactly one host: `onevalue once` (docs/extras/consensus.md)."""
