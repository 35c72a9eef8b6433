"""List the `SyncFlags` calls of one connection as programs.

A provider renews its stream every few minutes: it cancels the call, and soon makes another on the same connection. The
program keeps its listing in between, so it stays in the count, and keeps its age.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from math import inf
from typing import Final

from onevalue.programs.registry import Programs
from onevalue.programs.streams import Ending, Traits

RENEWAL_TIME_MAX_S: Final = 8.0  # by default, the providers for Python and Node.js pause for about 5 s
RENEWING_MAX: Final = 32


@dataclass(slots=True, eq=False)
class Listing:
    """A program's key in `Programs`. `until_s` is when it counts as closed, unless it has made a new call."""

    name: str
    selector: str
    until_s: float = inf


class Listings:
    """The programs of one connection. `probe` asks one of them for another receipt."""

    __slots__ = ("_address", "_probe", "_programs", "_renewing")

    def __init__(self, programs: Programs, address: str, probe: Callable[[Listing], None]) -> None:
        self._programs = programs
        self._address = address
        self._probe = probe
        self._renewing: list[Listing] = []  # oldest first

    @property
    def next_deadline_s(self) -> float:
        return self._renewing[0].until_s if self._renewing else inf

    def begin(self, name: str, selector: str) -> Listing:
        """Return the listing of a call that gets its first document."""
        for listing in self._renewing:
            if (listing.name, listing.selector) == (name, selector):
                self._renewing.remove(listing)
                return listing
        listing = Listing(name, selector)
        self._programs.connect(
            listing, name, self._address, traits=Traits(selector), probe=partial(self._probe, listing)
        )
        self._programs.confirm(listing)
        return listing

    def end(self, listing: Listing, ending: Ending, now: float) -> None:
        """End a call on a connection that stays open."""
        if ending is Ending.CLOSED and len(self._renewing) < RENEWING_MAX:
            listing.until_s = now + RENEWAL_TIME_MAX_S
            self._renewing.append(listing)
        else:
            self._programs.disconnect(listing, ending)

    def expire(self, now: float) -> None:
        while self._renewing and now >= self._renewing[0].until_s:
            self._programs.disconnect(self._renewing.pop(0), Ending.CLOSED)

    def end_all(self, listings: list[Listing], ending: Ending, silence_s: float) -> None:
        """End the calls of a connection that has closed. A program that was renewing its call shares their fate."""
        for listing in (*listings, *self._renewing):
            self._programs.disconnect(listing, ending, silence_s)
        self._renewing.clear()
