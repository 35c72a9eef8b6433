"""Tell programs with several URLs that they should look for another node (docs/internals/streams.md#moves)."""

from collections import OrderedDict
from collections.abc import Callable
from itertools import islice
from math import ceil, inf
from typing import Final

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from onevalue.common.protocol.fitness import FITNESS_HEADER, FITNESS_REQUIRED, Fitness
from onevalue.common.protocol.pacing import spread_s
from onevalue.common.scheduling.scheduler import cancel
from onevalue.web.requests import header
from onevalue.web.responses import ProblemError
from onevalue.web.server.request import LimitedRequest
from onevalue.web.watch.event_stream import EventStream, named_event

SAMPLE_INTERVAL_S: Final = 1.0
MOVE_AFTER_S: Final = 5.0  # a peer that is merely slow has refuted the suspicion by then
NOTICE_INTERVAL_S: Final = 5.0

NOTICES_PER_S_MAX: Final = 250
"""Each notice makes a program query the other nodes, so this bounds their load, also if none has a majority."""


class FailoverHints:
    """Repeats the event `unfit` on the streams that ask for it. No timer runs while there are none."""

    def __init__(self, reactor: IReactorTime, fitness: Callable[[], Fitness]) -> None:
        self._reactor = reactor
        self._fitness = fitness
        self._notified_s: OrderedDict[EventStream, float] = OrderedDict()  # the earliest first
        self._unfit_since_s = inf
        self._timer: IDelayedCall | None = None

    def check(self, request: LimitedRequest) -> None:
        """Raise ProblemError (412) if the client wants a stream only from a fit node, and this one is not."""
        if header(request, FITNESS_HEADER) == FITNESS_REQUIRED and self._fitness().may_be_stale:
            raise ProblemError(412, "this node may lack its cluster's writes; try the other nodes first")

    def add(self, request: LimitedRequest, stream: EventStream) -> None:
        if not header(request, FITNESS_HEADER):
            return
        if not self._notified_s:
            self._timer = self._reactor.callLater(SAMPLE_INTERVAL_S, self._sample)
        self._notified_s[stream] = -inf
        self._notified_s.move_to_end(stream, last=False)
        stream.ended.addBoth(self._remove, stream)

    def _remove[T](self, result: T, stream: EventStream) -> T:
        del self._notified_s[stream]
        if not self._notified_s:
            cancel(self._timer)
            self._unfit_since_s = inf
        return result

    def _sample(self) -> None:
        self._timer = self._reactor.callLater(SAMPLE_INTERVAL_S, self._sample)
        fitness = self._fitness()
        if not fitness.may_be_stale:
            self._unfit_since_s = inf
            return
        now = self._reactor.seconds()
        self._unfit_since_s = min(self._unfit_since_s, now)
        if now - self._unfit_since_s >= MOVE_AFTER_S:
            self._notify(named_event("unfit", fitness.text.encode()), now)

    def _notify(self, notice: bytes, now: float) -> None:
        count = len(self._notified_s)
        per_s = min(ceil(count / spread_s(count)), NOTICES_PER_S_MAX)
        for stream, notified_s in list(islice(self._notified_s.items(), per_s)):
            if now - notified_s < NOTICE_INTERVAL_S:
                return
            self._notified_s[stream] = now
            self._notified_s.move_to_end(stream)
            stream.beat(notice)
