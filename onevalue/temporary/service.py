"""Takes changes back when their time is over."""

from collections.abc import Callable, Sequence

from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.errors import WriteRefusedError
from onevalue.common.members import HTTP_TAG
from onevalue.common.membership import IMembership
from onevalue.lib.turns import cancel
from onevalue.store.causal import Temporary
from onevalue.store.merging import context_of
from onevalue.store.store import Store
from onevalue.store.writer import Writer
from onevalue.temporary.schedule import Schedule

MESSAGE = "back, as its time is over"
"""The message of the write that takes a change back."""


class WayBack(Service):
    """Writes what `Schedule` has due. Without changes for a while it does nothing.

    Args:
        reactor: delayed calls.
        wall_clock: returns seconds since 1970.
        store: the value.
        writer: makes the writes.
        membership: knows the hosts.
    """

    _log = Logger()

    def __init__(
        self,
        *,
        reactor: IReactorTime,
        wall_clock: Callable[[], float],
        store: Store,
        writer: Writer,
        membership: IMembership,
    ) -> None:
        self._reactor = reactor
        self._wall_clock = wall_clock
        self._store = store
        self._writer = writer
        self._membership = membership
        self._schedule = Schedule(store.host)
        self._next_look: IDelayedCall | None = None
        store.observe(lambda _: self._look_soon())
        membership.observe_members(self._look_soon)

    def startService(self) -> None:
        """Go on with what the disk has."""
        super().startService()
        self._look_soon()

    def stopService(self) -> None:
        """Do nothing more: the other hosts will."""
        super().stopService()
        cancel(self._next_look)

    def _look_soon(self) -> None:
        # An observer of the store must not write. Each host looks when its members change, too: its turn may have come.
        if self.running and (context_of(self._store.current).temporary or self._next_look is not None):
            cancel(self._next_look)
            self._next_look = self._reactor.callLater(0, self._look)

    def _look(self) -> None:
        self._next_look = None
        state, now = self._store.current, self._reactor.seconds()
        # The value of a stage would bring the change back. So it stays until all hosts read the same again.
        temporary = () if state.stage is not None else context_of(state).temporary
        self._schedule.hold(temporary, self._wall_clock(), now)
        if not temporary:
            return
        members = self._membership.members()
        hosts = [member.name for member in members if member.is_present and HTTP_TAG in member.tags]
        if due := self._schedule.take_due(hosts, now):
            Deferred.fromCoroutine(self._take_back(due)).addErrback(self._log_fault)
        if (turn := self._schedule.next_turn(hosts)) is not None:
            self._next_look = self._reactor.callLater(max(0.0, turn - now), self._look)

    async def _take_back(self, due: Sequence[Temporary]) -> None:
        author = context_of(self._store.current).stamp(due[0].path).author
        await self._writer.take_back(due, author=author, message=MESSAGE)

    def _log_fault(self, failure: Failure) -> None:
        # Somebody was faster, the disk fails, or the node stops. What is still there is due again, here or elsewhere.
        if failure.check(WriteRefusedError) is None:
            self._log.failure("a change for a while was not taken back", failure=failure)
