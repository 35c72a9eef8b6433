"""Explain why a user's program fails to start. The OS can report "No such file" for a script that exists."""

import re
import shutil
from pathlib import Path

FIRST_LINE_MAX = 256  # bytes of a script's `#!` line that the kernel reads
NOT_FOUND = 127  # exit status of `env` and shells when a program is not found


def why_missing(program: str) -> str | None:
    """Return why a command cannot be found and what to do, or None if it exists."""
    if shutil.which(program) is not None:
        return None
    if "/" in program and Path(program).is_file():
        return f"{program} is not executable. Run: chmod +x {program}"
    if Path(program).is_file():
        return f"command {program!r} not found. For the file in this directory, use ./{program}"
    return f"command {program!r} not found"


def why_not_started(program: str, error: OSError) -> str:
    return f"cannot run {program}: {_shebang_problem(program) or error.strerror}"


def why_failed(program: str, status: int) -> str | None:
    """Describe a failure from its exit status (negative for a signal). Return None on success."""
    if status < 0:
        return f"{program} was killed by signal {-status}"
    fault = _shebang_problem(program) if status == NOT_FOUND else None
    if fault:
        return f"{program} failed with status {status}: {fault}"
    return f"{program} failed with status {status}" if status else None


def plain_script(program: str) -> str | None:
    """Return the program's path if it is a shell script without `#!`, otherwise None."""
    line = _first_line(program)
    if line is None or b"\0" in line or line.endswith(b"\r\n"):
        return None
    return shutil.which(program)


def missing_env_interpreter(program: str) -> str | None:
    """Return why a `#!/usr/bin/env NAME` script cannot start; None for a working script or any other program.

    The check must come first: `env` starts even without the interpreter, and exit status 127 could also be the
    script's.
    """
    named = re.fullmatch(rb"#! ?/usr/bin/env +([\w.+][\w.+-]*\r?) *\n", _first_line(program) or b"")
    if named is None or shutil.which(named[1].decode()) is not None:
        return None
    return f"cannot run {program}: {_shebang_problem(program) or f'{named[1].decode()} is not in PATH'}"


def _first_line(program: str) -> bytes | None:
    try:
        with Path(shutil.which(program) or program).open("rb") as file:
            return file.readline(FIRST_LINE_MAX)
    except OSError:
        return None


def _shebang_problem(program: str) -> str | None:
    line = _first_line(program)
    if line is None:
        return None
    if line.endswith(b"\r\n"):
        return f"it has Windows (CRLF) line endings (sed -i 's/\\r$//' {program} converts them)"
    if not line.startswith(b"#!"):
        return None if b"\0" in line else "its first line must name an interpreter, such as #!/bin/sh"
    interpreter = line[2:].decode(errors="replace").split()[:1]
    if interpreter and shutil.which(interpreter[0]) is None:
        return f"its interpreter {interpreter[0]} does not exist"
    return None
