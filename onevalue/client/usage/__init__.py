"""Record which flags a program checks, and report that to a node (docs/reference/flags.md)."""
