"""The `onevalue` command. `main.SUBCOMMANDS` maps each subcommand to its module."""

from onevalue.common.installation import check_installation

check_installation()  # before an import can fail on a module of another version
