"""Split a command string that runs without a shell, and detect syntax that only a shell would interpret.

Without a shell, `./healthy.sh && false` passes `&&` and `false` to the script as arguments, and succeeds.
"""

import re
import shlex
from typing import TextIO

from onevalue.cli.subcommand import UsageError

_QUOTED = re.compile(r"""\\.|'[^']*'|"(?:[^"\\]|\\.)*\"""", re.DOTALL)
_QUOTED_VARIABLE = re.compile(r'"\$\{?\w+\}?"')

_OPERATOR = re.compile(
    r"""
    (?<!\S) (?: && | \|\| ) | (?: && | \|\| | ; ) (?=\s+\S)  # attached to one of two commands
    | (?<!\S) [;&|]+ (?=\s+\S)  # free-standing
    """,
    re.VERBOSE,
)
"""An operator between two commands. The second would never run, so the check could pass although it should fail."""
_FIND_ACTION = re.compile(r"(\s-(?:exec|ok)(?:dir)?\s[^;]*\s);(?!\S)")
_SUSPICIOUS = re.compile(r"&&|[;|<>`\n]|&$|\$[\w{(]\w*")
"""Characters that are probably meant for a shell, but are also valid in an argument such as a regular expression."""


def split_command(option: str, command: str, err: TextIO) -> list[str]:
    """Split the value of an option into a program and its arguments. Refuse or warn about what needs a shell."""
    try:
        words = shlex.split(command)
    except ValueError as error:
        raise UsageError(f"{option}: {str(error).lower()} in {command!r}") from None
    unquoted = _QUOTED.sub(lambda found: found[0] if _QUOTED_VARIABLE.fullmatch(found[0]) else "_", command.strip())
    unquoted = _FIND_ACTION.sub(r"\1", unquoted)  # there, the semicolon is an argument
    if found := _OPERATOR.search(unquoted) or _SUSPICIOUS.search(unquoted):
        escaped = re.sub(r'([\\"])', r"\\\1", command)
        with_shell = shlex.quote(f'sh -c "{escaped}"')
        message = (
            f"{option} runs without a shell, so {found[0]!r} is passed to the program literally. If you mean that,"
            f" quote it. To use a shell: {option} {with_shell}"
        )
        if found.re is _OPERATOR:
            raise UsageError(message)
        err.write(f"onevalue: warning: {message}\n")
    return words
