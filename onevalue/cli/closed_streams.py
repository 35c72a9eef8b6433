"""Replace the standard streams that were closed at startup, as by `<&-`. Python sets them to None."""

import os
import sys


def replace_closed_streams() -> None:
    """Make a closed input empty, and discard errors. Writes to a closed output fail, because a result would be lost.

    Each stream gets the lowest free descriptor, which is its usual one. Otherwise a socket would take that number.
    """
    if not sys.stdin:
        sys.stdin = os.fdopen(_null_device(os.O_RDONLY), encoding="utf-8")
    if not sys.stdout:
        sys.stdout = os.fdopen(_null_device(os.O_RDONLY), "w", encoding="utf-8")
    if not sys.stderr:
        sys.stderr = os.fdopen(_null_device(os.O_WRONLY), "w", encoding="utf-8")


def _null_device(mode: int) -> int:
    descriptor = os.open(os.devnull, mode)
    os.set_inheritable(descriptor, True)
    return descriptor
