"""Tasks that exactly one host runs: `onevalue once` (docs/once.md)."""
