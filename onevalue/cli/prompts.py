"""Questions to the user at a terminal."""

import sys
from typing import TextIO

from onevalue.cli.subcommand import CommandError


def ask(question: str, err: TextIO) -> str:
    """Ask, and return the first letter of the answer, in lower case; "" for an empty line.

    Questions go to standard error, because standard output has the result.

    Raises:
        CommandError: nobody answers.
    """
    err.write(f"{question} ")
    err.flush()
    answer = sys.stdin.readline()
    if not answer:
        raise CommandError("nobody has answered. Nothing was written")
    return answer.strip()[:1].lower()
