"""The node: one MultiService that starts its parts together, and stops them one after the other."""

import errno
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from twisted.application.service import IService, MultiService, Service
from twisted.internet.defer import Deferred, TimeoutError, maybeDeferred  # noqa: A004  # Twisted has its own
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.services import ListeningService
from onevalue.gossip.service import LEAVE_TIME_MAX_S
from onevalue.node.assembly import Parts, World
from onevalue.node.systemd import Notices
from onevalue.store.journal.journal import CLOSE_TIMEOUT_S

STOP_TIME_MAX_S = 1.0
"""Time that a part may take to stop beyond its own budget. Then the next part stops all the same."""

REMEDIES = {
    errno.EADDRINUSE: (
        "Another program has it, a node or a Serf agent perhaps (`ss -lntup` tells): end that one, or give this node"
        " another port (`--http 8081`, `--bind 127.0.0.1:7947`)"
    ),
    errno.EADDRNOTAVAIL: "This host does not have this address: correct it, or wait until the network is up",
    errno.EACCES: "A port below 1024 wants root, or a socket of systemd (docs/systemd.md)",
}
"""What to do when the system refuses to listen, by its error number."""


@dataclass(frozen=True, slots=True)
class Stop:
    """One step of stopping: a function, and for how many seconds its Deferred may keep the next step waiting."""

    what: Callable[[], Any]
    time_max_s: float = STOP_TIME_MAX_S


class StartError(SystemExit, Exception):
    """The node cannot start. The process ends with status 1, without a traceback.

    This is an Exception, too: as a daemon, `twistd` would wait without end for a child that raises SystemExit alone.
    """

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.code = 1


class Node(MultiService):
    """Start the parts in one order, and stop them in another.

    Args:
        clock: for the deadlines of stopping.
        children: the parts, in the order of their start.
        stops: the steps of stopping, in their order.
    """

    log = Logger()

    def __init__(self, clock: IReactorTime, children: Sequence[IService], stops: Sequence[Stop]) -> None:
        super().__init__()
        self._clock = clock
        self._stops = tuple(stops)
        self._waiters: list[Deferred[None]] = []
        for child in children:
            child.setServiceParent(self)

    def privilegedStartService(self) -> None:
        """Open ports that only root may open. Raise StartError as startService does."""
        with self._one_clear_line():
            super().privilegedStartService()

    def startService(self) -> None:
        """Start all parts.

        Raises:
            StartError: a port cannot be opened. One line of the log says which, and what to do.
        """
        with self._one_clear_line():
            super().startService()

    def stopService(self) -> Deferred[None]:
        """Stop all parts; the Deferred fires at the end. A part that fails or hangs does not stop the others.

        A second call waits for the same end.
        """
        Service.stopService(self)
        waiter: Deferred[None] = Deferred()
        self._waiters.append(waiter)
        if len(self._waiters) == 1:
            self._stop_next(list(self._stops))
        return waiter

    def _stop_next(self, left: list[Stop]) -> None:
        if not left:
            waiters, self._waiters = self._waiters, []
            for waiter in waiters:
                waiter.callback(None)
            return
        stop = left.pop(0)
        stopping: Deferred[Any] = maybeDeferred(stop.what).addTimeout(stop.time_max_s, self._clock)
        stopping.addErrback(self._failed).addCallback(lambda _: self._stop_next(left))

    def _failed(self, failure: Failure) -> None:
        if failure.check(TimeoutError):
            self.log.error("a part did not stop in time, and is left: {reason}", reason=failure.getErrorMessage())
        else:
            self.log.failure("a part did not stop cleanly", failure)

    @contextmanager
    def _one_clear_line(self) -> Iterator[None]:
        # To the log, because a daemon has no standard error.
        try:
            yield
        except (CannotListenError, OSError) as error:
            why = _why_not(error)
            self.log.critical("onevalue: {why}", why=why)
            raise StartError(why) from None


def make_node(
    parts: Parts,
    world: World,
    *,
    web: ListeningService | None = None,
    debug: Service | None = None,
    reloading: Service | None = None,
    onlookers: Sequence[Service] = (),
    notices: Notices | None = None,
) -> Node:
    """Make one service of all parts. It starts and stops them in the order in which no write is lost.

    Args:
        parts: of the node.
        world: what the node needs from outside.
        web: the HTTP server.
        debug: writes the members and the state to the log.
        reloading: has files read again at SIGHUP.
        onlookers: services about the process itself. They stop after all other parts.
        notices: tells systemd how the node is. It stops last.
    """
    copies = [service for feature in parts.features for service in feature.copies]
    # In the order of the options. So voters stop before the servers: who waits for a decision gets an answer.
    services = [service for feature in parts.features for service in feature.services]
    first = [*copies, parts.broadcaster, *services, parts.keeper, debug, web]
    then = [parts.membership, reloading, *onlookers, notices]
    children = [child for child in (*first, *then) if child is not None]
    stops = [
        *([] if notices is None else [Stop(notices.stopping)]),
        Stop(parts.writer.close),  # before this node leaves: nobody would hear of a later write
        *_stop_of(reloading, debug, parts.keeper),  # before the others leave, or the journal would forget them
        # Leave the cluster first: then no member takes this node for failed.
        Stop(parts.membership.stopService, LEAVE_TIME_MAX_S + STOP_TIME_MAX_S),
        Stop(parts.keeper.keep_clocks),  # the leave has a Lamport time of its own
        *_stop_of(parts.broadcaster),
        *_stop_of(*services, web),  # only now: one of their clients may have asked this node to leave, and waits
        Stop(parts.writer.when_idle),  # a disk that hangs may keep the writer busy for good
        *_stop_of(*copies),  # nothing changes the value any more, so the files get the last one
        # After the writer: its last write must reach the disk.
        Stop(world.journal.close, CLOSE_TIMEOUT_S + STOP_TIME_MAX_S),
        *_stop_of(*onlookers, notices),  # until here systemd must not take a slow stop for a stall
    ]
    return Node(world.reactor, children, stops)


def _stop_of(*services: Service | None) -> Iterator[Stop]:
    for service in services:
        if service is not None:
            yield Stop(service.stopService, getattr(service, "stop_time_s", 0.0) + STOP_TIME_MAX_S)


def _why_not(error: CannotListenError | OSError) -> str:
    """Return one line that says why the node cannot start, and what to do."""
    if isinstance(error, OSError):  # of an endpoint that is no TCP port
        return f"cannot listen: {error.strerror or error}"
    remedy = REMEDIES.get(getattr(error.socketError, "errno", 0))
    why = f"{error.socketError}. {remedy}" if remedy else f"{error.socketError}"
    if isinstance(error.port, int):
        return f"cannot listen on {error.interface or 'all interfaces'} port {error.port}: {why}"
    return f"cannot listen on {os.fsdecode(error.port)}: {why}"
