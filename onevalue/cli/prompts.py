"""Interactive prompts."""

import sys
from typing import TextIO

from onevalue.cli.subcommand import CommandError


def ask(question: str, err: TextIO) -> str:
    """Prompt the user, and return the reply's first letter in lower case, or "" for an empty line.

    The prompt goes to stderr, because stdout is for the result.

    Raises:
        CommandError: standard input is closed.
    """
    err.write(f"{question} ")
    err.flush()
    answer = sys.stdin.readline()
    if not answer:
        raise CommandError("no reply on standard input. Nothing was written")
    return answer.strip()[:1].lower()
