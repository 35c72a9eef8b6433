"""Serve flags over OFREP, flagd's sync stream and a file, and the `flag` command. `onevalue.flags` defines them."""
