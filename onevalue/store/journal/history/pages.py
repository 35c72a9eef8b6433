"""Split a long read into pages. The journal has one thread, so a commit waits for the current page."""

import sqlite3
from collections.abc import Awaitable, Callable, Generator

PAGE_ROWS_MAX = 200
PAGE_SIZE_MAX = 256 * 1024  # a page ends with the row that exceeds this many bytes

type PagedRead[T] = Generator[int, None, T]
"""Yields after each row, with the bytes that it has handled so far.

A commit may then add rows and prune the oldest, so the read must not hold a cursor while it yields.
"""


class Pages[T]:
    """A read in progress."""

    _result: T

    def __init__(self, begin: Callable[[sqlite3.Connection], PagedRead[T]]) -> None:
        self._begin = begin
        self._rows: PagedRead[T] | None = None
        self._size = 0

    async def read_all(self, run: Callable[[Callable[[sqlite3.Connection], bool]], Awaitable[bool]]) -> T:
        """Return the result. `run` calls a function in the journal's thread."""
        while await run(self._read_next):
            pass
        return self._result

    def _read_next(self, connection: sqlite3.Connection) -> bool:
        """Read one page, and return whether more may follow."""
        if self._rows is None:
            self._rows = self._begin(connection)
        end_size = self._size + PAGE_SIZE_MAX
        for _ in range(PAGE_ROWS_MAX):
            try:
                self._size = next(self._rows)
            except StopIteration as end:
                self._result = end.value
                return False
            if self._size > end_size:
                break
        return True
