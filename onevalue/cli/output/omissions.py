"""Go on without a part of the output that a node did not provide, and say so."""

import sys
from contextlib import suppress
from types import TracebackType
from typing import Self

from onevalue.common.errors import ClientError, RemoteProtocolError
from onevalue.common.text.escaping import escape_controls


class Omission:
    """Like `suppress`, for a failed request, but it prints a note: `cannot read the forecast: ...`.

    Args:
        what: what the command cannot do without the response.
    """

    def __init__(self, what: str) -> None:
        self._what = what
        self.has_occurred = False

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, _kind: type[BaseException] | None, error: BaseException | None, _traceback: TracebackType | None
    ) -> bool:
        if not isinstance(error, ClientError | RemoteProtocolError):
            return False
        self.has_occurred = True
        with suppress(OSError):  # a closed terminal must not stop a write
            sys.stderr.write(f"onevalue: note: cannot {self._what}: {escape_controls(str(error))}\n")
        return True
