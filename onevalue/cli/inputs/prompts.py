"""Interactive prompts."""

import os
import sys
from typing import TextIO

from onevalue.cli.output.progress import without_progress
from onevalue.cli.subcommand import CommandError


def is_typed() -> bool:
    """Return whether a person has typed the command. Within a script, it does not lead its process group."""
    if not hasattr(os, "getpgrp"):  # Windows cannot tell
        return False
    return sys.stdin.isatty() and os.getpgrp() == os.getpid()


def ask(question: str, err: TextIO) -> str:
    """Prompt on stderr, and return the reply's first letter in lower case, or "". Raise CommandError at EOF."""
    err.write(f"{question} ")
    err.flush()
    with without_progress():
        response = sys.stdin.readline()
    if not response:
        raise CommandError("no reply on standard input. Nothing was written")
    return response.strip()[:1].lower()


def confirm(question: str, err: TextIO) -> None:
    if ask(f"{question} [y/N]", err) != "y":
        raise CommandError("nothing was written")
