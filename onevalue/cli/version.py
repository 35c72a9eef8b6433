"""The `version` subcommand."""

import argparse
from typing import TextIO

from onevalue import __version__
from onevalue.cli.output.terminal import write_json
from onevalue.cli.subcommand import Exit, Subcommand


def add_version_options(parser: argparse.ArgumentParser) -> None:
    parser.description = """\
Print the installed version of OneValue. A running node may still use an older one.

  onevalue version
  onevalue members                   which node runs which version"""
    parser.add_argument("--json", action="store_true", help="print JSON")


def version(options: argparse.Namespace, out: TextIO, _err: TextIO) -> int:
    if options.json:
        write_json({"version": __version__}, out)
    else:
        out.write(f"onevalue {__version__}\n")
    return Exit.DONE


VERSION = Subcommand(add_version_options, version)
