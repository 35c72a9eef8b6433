"""List the `SyncFlags` calls of one connection as programs.

A provider renews its stream every few minutes: it cancels the call, and soon makes another on the same connection. The
program keeps its listing in between, so it stays in the count, and keeps its age.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from math import inf
from typing import Final

from onevalue.programs.registry import Programs
from onevalue.programs.streams.records import Ending, Traits
from onevalue.store.rollout_stage import Place

RENEWAL_TIME_MAX_S: Final = 8.0  # by default, the providers for Python and Node.js pause for about 5 s
RENEWING_MAX: Final = 32


@dataclass(slots=True, eq=False)
class Listing:
    """A program's key in `Programs`. `reset_s` is when it last cancelled a call."""

    name: str
    traits: Traits
    token: bytes = field(repr=False)
    place: Place | None = None
    reset_s: float = inf


class Listings:
    """The programs of one connection. `probe` asks one of them for another receipt."""

    __slots__ = ("_probe", "_programs", "_renewing")

    def __init__(self, programs: Programs, probe: Callable[[Listing], None]) -> None:
        self._programs = programs
        self._probe = probe
        self._renewing: list[Listing] = []  # oldest first

    @property
    def next_deadline_s(self) -> float:
        return self._renewing[0].reset_s + RENEWAL_TIME_MAX_S if self._renewing else inf

    def begin(self, name: str, address: str, traits: Traits, token: bytes) -> Listing:
        """Return the listing of a call that gets its first document."""
        for listing in self._renewing:
            if (listing.name, listing.traits, listing.token) == (name, traits, token):
                self._renewing.remove(listing)
                return listing
        listing = Listing(name, traits, token)
        probe = partial(self._probe, listing)
        listing.place = self._programs.connect(listing, name, address, traits=traits, probe=probe, token=token)
        self._programs.confirm(listing)
        return listing

    def end(self, listing: Listing, ending: Ending, now: float, *, may_renew: bool) -> None:
        """End a call on a connection that stays open."""
        if may_renew and ending is Ending.CLOSED and len(self._renewing) < RENEWING_MAX:
            listing.reset_s = now
            self._renewing.append(listing)
        else:
            self._programs.disconnect(listing, ending)

    def expire(self, now: float) -> None:
        while now >= self.next_deadline_s:
            self._close_oldest(now)

    def end_all(self, listings: list[Listing], ending: Ending, now: float, silence_s: float) -> None:
        """End the calls of a connection that has closed. A program that was renewing its call shares their fate."""
        while self._renewing and ending is Ending.CLOSED:
            self._close_oldest(now)
        for listing in (*listings, *self._renewing):
            self._programs.disconnect(listing, ending, silence_s)
        self._renewing.clear()

    def _close_oldest(self, now: float) -> None:
        """Record that a call was not renewed, so its program has been gone since the reset."""
        listing = self._renewing.pop(0)
        self._programs.disconnect(listing, Ending.CLOSED, now - listing.reset_s)
