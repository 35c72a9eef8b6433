"""Files that always hold the value (`--value-file`, `--value-dir`)."""
