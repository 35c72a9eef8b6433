"""Say why a program that the user names does not run. The system says "No such file" of a script that is there."""

import re
import shutil
from pathlib import Path

FIRST_LINE_MAX = 256
"""Bytes of the first line of a script that the system reads."""

NOT_FOUND = 127
"""Exit status of `env` and of shells if they do not find a program."""


def why_missing(program: str) -> str | None:
    """Return why there is no such command, and what to do; None if there is one."""
    if shutil.which(program) is not None:
        return None
    if "/" in program and Path(program).is_file():
        return f"{program} is not executable. Make it so: chmod +x {program}"
    here = f". For the file in this folder write ./{program}" if Path(program).is_file() else ""
    return f"there is no command {program!r}{here}"


def why_not_begun(program: str, error: OSError) -> str:
    """Return why the system has refused to run a program."""
    return f"{program} cannot be run: {_fault_of_first_line(program) or error.strerror}"


def why_failed(program: str, status: int) -> str | None:
    """Return why a run has failed, by its exit status, or minus the signal that ended it; None if it has not."""
    if status < 0:
        return f"{program} was ended by signal {-status}"
    fault = _fault_of_first_line(program) if status == NOT_FOUND else None
    return f"{program} failed with status {status}{f': {fault}' if fault else ''}" if status else None


def plain_script(program: str) -> str | None:
    """Return the path of a program if it is a shell script without `#!`; None if it is anything else."""
    line = _first_line(program)
    return None if line is None or b"\0" in line or line.endswith(b"\r\n") else shutil.which(program)


def missing_env_interpreter(program: str) -> str | None:
    """Return why a script with `#!/usr/bin/env NAME` cannot start; None if it can, or is no such script.

    The system starts `env` successfully, and its exit status 127 could also come from the middle of the script.
    """
    named = re.fullmatch(rb"#! ?/usr/bin/env +([\w.+][\w.+-]*\r?) *\n", _first_line(program) or b"")
    if named is None or shutil.which(named[1].decode()) is not None:
        return None
    return f"{program} cannot be run: {_fault_of_first_line(program) or f'{named[1].decode()} is not in PATH'}"


def _first_line(program: str) -> bytes | None:
    try:
        with Path(shutil.which(program) or program).open("rb") as file:
            return file.readline(FIRST_LINE_MAX)
    except OSError:
        return None


def _fault_of_first_line(program: str) -> str | None:
    line = _first_line(program)
    if line is None:
        return None
    if line.endswith(b"\r\n"):
        return f"its lines end with CR LF, as on Windows (sed -i 's/\\r$//' {program} converts them)"
    if not line.startswith(b"#!"):
        return None if b"\0" in line else "its first line must say what runs it, such as #!/bin/sh"
    interpreter = line[2:].decode(errors="replace").split()[:1]
    if interpreter and shutil.which(interpreter[0]) is None:
        return f"its first line names {interpreter[0]}, which is not there"
    return None
