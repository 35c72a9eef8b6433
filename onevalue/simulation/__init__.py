"""A deterministic simulator: clusters of real nodes in one process, in virtual time (docs/internals/testing.md).

`onevalue simulate` predicts how a cluster of a given size behaves, and `tests/simulation` searches for bugs. Only
sockets, HTTP, threads and the disk are replaced. All randomness derives from one seed, so runs are reproducible.

Start with `cluster`, which starts, stops and crashes nodes. `planning` runs one scenario, and `command` is the CLI.
"""
