"""The command `onevalue`: `onevalue run` starts a node, the other verbs ask a node.

This module finds the verb, makes its help, and turns errors into messages and exit statuses. VERBS says where each verb
is.
"""

import argparse
import io
import os
import re
import sys
import textwrap
from collections.abc import Sequence
from contextlib import suppress
from difflib import get_close_matches
from importlib import import_module
from typing import NoReturn

from onevalue.cli.subcommand import CommandError, Exit, Subcommand, UsageError
from onevalue.cli.terminal import write_json
from onevalue.common.errors import (
    ClientError,
    ConditionFailedError,
    ConfigError,
    OutcomeOpenError,
    OvertakenError,
    RemoteProtocolError,
    UnconfirmedError,
    UnreachableError,
)

RUN = "run"
"""The verb that starts a node. It has the options of `twistd onevalue`, so Twisted reads them, not argparse."""

VERBS: dict[str, tuple[str, str, str]] = {
    RUN: ("onevalue.run", "run", "start a node on this host"),
    "get": ("onevalue.cli.get", "GET", "print the value, or a part of it"),
    "set": ("onevalue.cli.set", "SET", "write the value, or a part of it"),
    "history": ("onevalue.cli.history", "HISTORY", "show who changed what, when and why"),
    "edit": ("onevalue.cli.edit", "EDIT", "change the value in your editor"),
    "rollout": ("onevalue.features.rollouts.command", "ROLLOUT", "give a new value to some hosts first"),
    "check": ("onevalue.cli.check", "CHECK", "say whether a node would take the value in a file"),
    "undo": ("onevalue.cli.undo", "UNDO", "take a write back"),
    "dismiss": ("onevalue.cli.dismiss", "DISMISS", "accept the outcome of conflicting writes"),
    "watch": ("onevalue.cli.watch", "WATCH", "print each change, or run a program for each"),
    "once": ("onevalue.cli.once", "ONCE", "run a command on exactly one host"),
    "members": ("onevalue.cli.cluster", "MEMBERS", "list the hosts of the cluster"),
    "status": ("onevalue.cli.status", "STATUS", "show whether all is well, and who has the value"),
    "query": ("onevalue.cli.cluster", "QUERY", "ask all members a question"),
    "event": ("onevalue.cli.cluster", "EVENT", "send an event to all members"),
    "force-leave": ("onevalue.cli.cluster", "FORCE_LEAVE", "remove a failed member for good"),
    "keys": ("onevalue.cli.cluster", "KEYS", "list or change the encryption keys"),
    "init": ("onevalue.cli.init", "INIT", "make a key and tokens, so that not everybody can write"),
    "version": ("onevalue.cli.version", "VERSION", "print which version is installed"),
    "completion": ("onevalue.cli.completion", "COMPLETION", "let your shell complete commands and options"),
    "simulate": ("onevalue.simulation.command", "SIMULATE", "show how a cluster of some size would behave"),
}
"""For each verb: its module, its name in the module, and a line for `onevalue help`. Only the chosen module is loaded.
"""

UNIX_MODULES = ("fcntl", "resource")
"""Modules of Python that Windows lacks. Verbs need them that have to do with the program of a node."""

HELP = """\
OneValue: one JSON value, the same on every host.

  onevalue run          start a node; then open http://127.0.0.1:8080/
  onevalue set 43       write the value
  onevalue get          read it, on any host of the cluster

To make a cluster, run the same line on every host:

  onevalue run --join 10.0.0.1,10.0.0.2,10.0.0.3

Everybody who reaches these hosts can then write. `onevalue init` changes that.

Commands:
{verbs}
`onevalue COMMAND --help` explains one command.

{exits}"""
"""Text of `onevalue help`."""

EXITS = """\
exit status:
  0  done
  1  error: no node answered, the node refused, or the output cannot be written;
     with status --check also: this host is in trouble
  2  wrong usage; no node was asked
  3  the condition (--if-match) does not hold, or another write at the same moment won
  4  written, but too few members confirmed it in time (--ack)
  5  unknown: the connection broke after the request was sent, so the node may have carried it out or not;
     with --ack and --if-match also: written, but perhaps by too few members
  6  only other hosts are in trouble, or a conflict is unresolved (status --check)
"""
"""Part of `onevalue help`."""

EXITS_AT = "`onevalue help` explains the exit status.\n"
"""The last line of `onevalue VERB --help`."""

HELP_WIDTH = 100
"""Characters of a line in the description of a verb."""

_NEGATIVE_NUMBER = re.compile(r"-[0-9]+(?:\.[0-9]+)?(?:[eE][+-]?[0-9]+)?$|-\.[0-9]+$")


class Parser(argparse.ArgumentParser):
    """An argparse parser whose errors have two lines, and whose help begins with examples.

    Attributes:
        intro: what the verb does, and the examples.
    """

    intro = ""

    def format_help(self) -> str:
        """Return the intro, and then the usage and the options."""
        return f"{self.intro}\n\n{super().format_help()}"

    def error(self, message: str) -> NoReturn:
        """Write what is wrong and where help is, and end the process."""
        self.exit(Exit.USAGE, f"{self.prog}: {message}\n`{self.prog} --help` explains it.\n")


def main(arguments: Sequence[str] | None = None) -> int:
    """Carry out the command line, and return the exit status."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(encoding="utf-8", errors="backslashreplace")  # JSON is UTF-8, whatever the locale
    match list(sys.argv[1:] if arguments is None else arguments):
        case [] | ["help" | "--help" | "-h"]:
            sys.stdout.write(HELP.format(verbs=_verbs(), exits=EXITS))
            return Exit.DONE
        case ["--version"]:
            return _carry_out("version", [])
        case ["help", verb, *_]:
            return _carry_out(verb, ["--help"])
        case [verb, *words]:
            return _carry_out(verb, words)
    raise AssertionError("a list is empty, or has a first word")


def _carry_out(chosen: str, words: Sequence[str]) -> int:
    if chosen not in VERBS:
        from onevalue.cli.suggestions import command_meant  # noqa: PLC0415  # few people need it

        close = (f"onevalue {each}" for each in get_close_matches(chosen, VERBS, 1))
        line = command_meant(chosen) or next(close, None)
        meant = f" Did you mean `{line}`?" if line else ""
        return _say(f"there is no command {chosen!r}.{meant}\n`onevalue help` lists all commands.", Exit.USAGE)
    module, name, _ = VERBS[chosen]
    try:
        found = getattr(import_module(module), name)
        status = int(found(words)) if chosen == RUN else _ask(chosen, found, words)
        sys.stdout.flush()
    except BrokenPipeError:  # the reader of a pipe has gone, as with `| head`
        _forget_output()
        return Exit.ERROR
    except OSError as error:
        _forget_output()
        return _say(f"{error.filename or 'standard output'}: {error.strerror or error}", Exit.ERROR)
    except ModuleNotFoundError as error:
        if str(error.name).startswith("onevalue"):
            raise
        return _say(f"`onevalue {chosen}` {_remedy_of(error)}", Exit.ERROR)
    except KeyboardInterrupt:
        return Exit.INTERRUPTED
    return status


def _ask(name: str, verb: Subcommand, words: Sequence[str]) -> int:
    """Read the options of a verb, run it, and write its errors. Raise OSError if standard output cannot be written."""
    parser = _parser(name, verb)
    options, unknown = parser.parse_known_args(words)
    if unknown:
        from onevalue.cli.suggestions import option_meant  # noqa: PLC0415  # few people need it

        parser.error(f"unrecognized arguments: {' '.join(unknown)}{option_meant(name, unknown, words)}")
    try:
        return verb.run(options, sys.stdout, sys.stderr)
    except (UsageError, ConfigError) as error:
        return _say(error, Exit.USAGE)
    except ClientError as error:
        if options.json and error.document:
            write_json(error.document, sys.stdout)
        return _say(f"{error}{_hint_of(error, options)}", _status_of(error))
    except (CommandError, RemoteProtocolError) as error:
        return _say(error, Exit.ERROR)


def _parser(name: str, verb: Subcommand) -> Parser:
    form = argparse.RawDescriptionHelpFormatter
    parser = Parser(prog=f"onevalue {name}", epilog=EXITS_AT, formatter_class=form, add_help=False)
    verb.add_options(parser)
    parser.add_argument("-h", "--help", action="help", help="show this text")  # last, as nobody looks for it here
    parser.usage = parser.usage or "%(prog)s [options]"
    paragraphs = (parser.description or "").split("\n\n")  # those that are indented have examples
    parser.description = None
    parser.intro = "\n\n".join(each if each.startswith(" ") else textwrap.fill(each, HELP_WIDTH) for each in paragraphs)
    parser._negative_number_matcher = _NEGATIVE_NUMBER  # noqa: SLF001  # argparse takes -1e3 for an option
    return parser


def _say(problem: object, status: Exit) -> Exit:
    sys.stderr.write(f"onevalue: {problem}\n")
    return status


def _remedy_of(error: ModuleNotFoundError) -> str:
    """Return what to do where a verb lacks a module of others."""
    if error.name in UNIX_MODULES:
        return "needs Linux or macOS. Here you can use a node on another host: onevalue get --url HOST"
    # `pip install --no-deps` has left the packages of a node out.
    return f"needs more packages: {error}. Install them: {sys.executable} -m pip install onevalue"


def _hint_of(error: ClientError, options: argparse.Namespace) -> str:
    """Return what to type after this error; "" if the error says all."""
    if error.status == 401:
        return " (here: ONEVALUE_TOKEN or --token-file)"
    if isinstance(error, UnreachableError) and not re.search(r": 5\d\d ", str(error)):  # who says 503 is there
        named = options.url or [os.environ.get("ONEVALUE_URL", "")]
        if not any(named):
            return ". Start a node with `onevalue run`, or name another with --url"
        if any(re.fullmatch(r"http://[^:/]+/?", each) for each in named):
            return ". http:// without a port means port 80, and nodes have 8080: write the host alone"
        if any(each.startswith("https:") for each in named) and "no answer in time" in str(error):
            return ". If the node has no certificate, write http:// there"
    return ""


def _status_of(error: ClientError) -> Exit:
    """Return the exit status for this error."""
    match error:
        case ConditionFailedError() | OvertakenError():
            return Exit.CONDITION
        case UnconfirmedError():
            return Exit.UNCONFIRMED
        case OutcomeOpenError():
            return Exit.OPEN
        case _:
            return Exit.ERROR


def _forget_output() -> None:
    """Send the rest of the output nowhere. Otherwise Python fails to flush it at exit, and writes one more error."""
    with suppress(OSError):
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())


def _verbs() -> str:
    width = max(map(len, VERBS)) + 2
    return "".join(f"  {name:{width}}{what}\n" for name, (_, _, what) in VERBS.items())


if __name__ == "__main__":
    sys.exit(main())
