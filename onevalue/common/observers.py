"""Call the observers of a membership engine: services that want to hear of members, user events and joins.

An observer that raises harms no other. Thousands of members may change at once, and observers must not hold up the node
then: `MemberNotifier` calls member observers at a bounded rate, and `Observers` makes few happenings a turn.
"""

from collections.abc import Callable, Iterable, Sequence
from contextlib import AbstractContextManager

from onevalue.common.members import Happening, UserEvent
from onevalue.common.scheduler import Rounds
from onevalue.common.types import Reactor

HAPPENINGS_PER_TURN = 50
"""Happenings that are reported in one turn of the reactor. Nobody reads more, and each takes time to put in words."""

TELL_PAUSE_PER_MEMBER_S = 0.0001
"""Pause between two notifications, for each member: ten times as long as observers take to look at one."""

TOLD_AT_ONCE_MAX = 100
"""With up to this many members, all observers are called in one turn of the reactor; else each has its own turn."""


class Observers:
    """The observers of one engine. The methods `observe_...` are those of IMembership.

    Args:
        guarded: returns a context that logs errors, with the given words, and lets none out.
    """

    def __init__(self, guarded: Callable[[str], AbstractContextManager[None]]) -> None:
        self._guarded = guarded
        self._members: list[Callable[[], None]] = []
        self._events: list[Callable[[Sequence[UserEvent]], None]] = []
        self._happenings: list[Callable[[Happening], None]] = []
        self._happenings_left = HAPPENINGS_PER_TURN
        self._addresses: list[Callable[[bool], None]] = []
        self._nobody_else: bool | None = None  # None until all join addresses were tried

    def observe_members(self, observer: Callable[[], None]) -> None:
        """See IMembership."""

        def guarded() -> None:
            with self._guarded("telling of members"):
                observer()

        self._members.append(guarded)

    def observe_events(self, observer: Callable[[Sequence[UserEvent]], None]) -> None:
        """See IMembership."""
        self._events.append(observer)

    def observe_happenings(self, observer: Callable[[Happening], None]) -> None:
        """See IMembership."""
        self._happenings.append(observer)

    def observe_addresses_tried(self, observer: Callable[[bool], None]) -> None:
        """See IMembership."""
        if self._nobody_else is None:
            self._addresses.append(observer)
        else:
            observer(self._nobody_else)

    @property
    def of_members(self) -> list[Callable[[], None]]:
        """The member observers, for a `MemberNotifier`. They do not raise."""
        return list(self._members)

    def tell_events(self, events: Sequence[UserEvent]) -> None:
        """Report user events."""
        for observer in tuple(self._events):
            with self._guarded("telling of user events"):
                observer(events)

    @property
    def know_of_addresses(self) -> bool:
        """Whether `tell_addresses_tried` was called."""
        return self._nobody_else is not None

    def tell_addresses_tried(self, *, nobody_else: bool) -> None:
        """Report that all join addresses were tried, also to observers that come later. Call this once."""
        self._nobody_else = nobody_else
        waiting, self._addresses = self._addresses, []
        for observer in waiting:
            with self._guarded("telling that join addresses were tried"):
                observer(nobody_else)

    def begin_turn(self) -> None:
        """Permit HAPPENINGS_PER_TURN reports again."""
        self._happenings_left = HAPPENINGS_PER_TURN

    def tell_happenings(self, found: Callable[[], Iterable[Happening]]) -> None:
        """Report the happenings that `found` returns. Do not call it without observers, or too often in one turn."""
        if not self._happenings or not self._happenings_left:
            return
        self._happenings_left -= 1
        for happening in found():
            for observer in self._happenings:
                with self._guarded("telling what happened"):
                    observer(happening)


class Observed:
    """Base of engines: the methods of IMembership that add an observer to `_observers`."""

    _observers: Observers

    def observe_members(self, observer: Callable[[], None]) -> None:
        """See IMembership."""
        self._observers.observe_members(observer)

    def observe_events(self, observer: Callable[[Sequence[UserEvent]], None]) -> None:
        """See IMembership."""
        self._observers.observe_events(observer)

    def observe_happenings(self, observer: Callable[[Happening], None]) -> None:
        """See IMembership."""
        self._observers.observe_happenings(observer)

    def observe_addresses_tried(self, observer: Callable[[bool], None]) -> None:
        """See IMembership."""
        self._observers.observe_addresses_tried(observer)


class MemberNotifier(Rounds[Callable[[], object]]):
    """Call member observers at a bounded rate.

    Each observer walks the whole member list (10 us a member), and a partition brings hundreds of changes at once. So
    observers are called once for all changes, and then pause.

    Args:
        reactor: delayed calls.
        count: returns the number of members.
        observers: returns the observers to call. They must not raise.
    """

    def __init__(
        self, reactor: Reactor, count: Callable[[], int], observers: Callable[[], Sequence[Callable[[], object]]]
    ) -> None:
        def pace(observers: int) -> tuple[int, float]:
            members = count()
            return (1, TELL_PAUSE_PER_MEMBER_S * members) if members > TOLD_AT_ONCE_MAX else (observers, 0.0)

        super().__init__(reactor, observers, lambda observer: observer(), pace)

    def changed(self) -> None:
        """Call all observers soon."""
        self.news()

    def tell_now(self) -> None:
        """Call all observers now."""
        self.stop()
        for observer in self._items():
            observer()
