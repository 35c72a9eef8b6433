"""The `onevalue` command. `main.SUBCOMMANDS` maps each subcommand to its module."""
