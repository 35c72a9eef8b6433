"""A history of reads and writes as clients saw it, and the verdict of Porcupine, a linearizability checker."""

import json
import subprocess
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

MODEL = Path(__file__).with_name("porcupine")
CHECK_TIME_MAX_S = 300  # including the download and the build
INITIAL_VALUE = ""


@dataclass(frozen=True, slots=True)
class Operation:
    """A successful read, or a write that was not refused.

    Attributes:
        value: what was read or written. No two writes have the same value.
        return_ns: None if the outcome of the write is unknown.
        expected: the value that a conditional write must replace.
    """

    is_write: bool
    value: str
    call_ns: int
    return_ns: int | None
    expected: str | None = None


def is_linearizable(history: Sequence[Operation]) -> bool:
    """Raise TimeoutError if Porcupine reaches no verdict."""
    text = json.dumps([asdict(operation) for operation in _without_unseen_writes(history)])
    command = ["go", "run", "-mod=readonly", "."]
    verdict = subprocess.check_output(command, cwd=MODEL, input=text, text=True, timeout=CHECK_TIME_MAX_S).strip()
    if verdict not in {"Ok", "Illegal"}:
        raise TimeoutError(f"Porcupine's verdict on {len(history)} operations is {verdict}")
    return verdict == "Ok"


def _without_unseen_writes(history: Sequence[Operation]) -> list[Operation]:
    # A write with an unknown outcome, whose value no client saw, can always be ordered last. So it cannot change the
    # verdict, but each one would double the search.
    read = {operation.value for operation in history if not operation.is_write}
    seen = read | {operation.expected for operation in history}
    return [operation for operation in history if operation.return_ns is not None or operation.value in seen]
