"""Mirror the value to a file or a directory (`--value-file`, `--value-dir`)."""
