"""The options of `onevalue run`. Unlike run.py, this module can be imported on Windows, for `onevalue completion`."""

from onevalue.node.options.parser import Options


class RunOptions(Options):
    """A node's options, with the help of `onevalue run`."""

    synopsis = """\
Start a node on this host, until you press Ctrl-C.

  onevalue run                                         a single, local node
  onevalue run --from flags.yaml                       serve a file, for development and tests
  onevalue run --join ... --key-file K --token-file T  a cluster; `onevalue init` creates both files
  onevalue run --join 10.0.0.1,10.0.0.2 --insecure     a cluster to which anyone can write

Usage: onevalue run [options]"""
    help_command = "onevalue run --help"
