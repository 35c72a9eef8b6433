"""Convert settings files to JSON: JSON with comments, YAML and TOML."""
