"""Run a user's program, for `watch --exec`, `--check` and `once`."""
