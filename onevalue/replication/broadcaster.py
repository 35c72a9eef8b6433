"""Broadcaster: the service that carries out what `Replicator` decides.

The broadcaster passes members, events and answers to `Replicator`, and starts a round of anti-entropy at each interval.
Whenever `Replicator` has something to do, the broadcaster starts the exchanges, sends the rumours and makes the writes.
"""

from collections.abc import Callable
from dataclasses import replace
from typing import NoReturn

from twisted.application.service import Service
from twisted.internet.defer import Deferred, DeferredList, maybeDeferred, succeed
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import LoopingCall
from twisted.logger import Logger
from twisted.python.failure import Failure

from onevalue.common.deferreds import InFlight
from onevalue.common.errors import ConflictError, RemoteProtocolError, UndecipherableError, WriteRefusedError
from onevalue.common.logs import LimitedLog, shown
from onevalue.common.membership import IMembership
from onevalue.common.scheduler import cancel
from onevalue.replication import Replicator, Rumour
from onevalue.replication.peers import Contact
from onevalue.replication.sync_messages import Exchange, SyncMessage
from onevalue.store.state import State
from onevalue.store.store import Condition, Source
from onevalue.store.writer import Writer

EXCHANGE_TIME_MAX_S = 2.0
"""Longest time for one exchange, from dialling to the last byte of the answer."""

TIMER_PAUSE_MIN_S = 0.001
"""Shortest wait for a deadline, so that a deadline in the past cannot keep the reactor busy."""

FAULT_PAUSE_S = 1.0
"""Wait after an unexpected error, so that an error that repeats does not fill the log."""

ExchangeStates = Callable[[Exchange, SyncMessage], "Deferred[SyncMessage | None]"]
"""Type of `http_exchange.exchange_states`, without its client and signer."""


class Broadcaster(Service):
    """Keeps this node's value and the values of the other members the same.

    Args:
        reactor: clock and delayed calls.
        exchange_states: exchanges statements with one member.
        replicator: decides what to do.
        membership: knows the members and sends value events.
        writer: writes a value again to end a tie with an original program.
        interval_s: time between two rounds of anti-entropy.
        has_peers: True if the node must learn the value before it takes writes.
    """

    name = "broadcaster"
    log = Logger()

    def __init__(
        self,
        *,
        reactor: IReactorTime,
        exchange_states: ExchangeStates,
        replicator: Replicator,
        membership: IMembership,
        writer: Writer,
        interval_s: float,
        has_peers: bool,
    ) -> None:
        self._reactor = reactor
        self._exchange_states = exchange_states
        self._replicator = replicator
        self._membership = membership
        self._writer = writer
        self._has_peers = has_peers
        self._interval_s = interval_s
        self._rounds = LoopingCall(self._round)
        self._rounds.clock = reactor
        self._pumping: IDelayedCall | None = None
        self._timer: IDelayedCall | None = None
        self._under_way = InFlight()
        self._refusals = LimitedLog(self.log, reactor.seconds)
        self._silent: dict[str, bool] = {}  # members that do not answer. True: the log calls them unproven

    def startService(self) -> None:
        """Start to learn the value, and begin a round of anti-entropy at each interval."""
        super().startService()
        self._replicator.wake = self._wake
        self._replicator.tell_refused = self._tell_refused
        self._replicator.tell_whole = self._tell_whole
        self._membership.observe_members(self._members_changed)
        self._membership.observe_events(lambda events: self._replicator.receive_events(events, self._reactor.seconds()))
        self._membership.observe_addresses_tried(self._addresses_tried)
        self._membership.compare_held(lambda: self._replicator.held_mark, self._replicator.compare)
        if self._has_peers:
            self._replicator.observe_ready(self._tell_ready)
            self.log.info("takes no writes yet: first this node asks the other members for the value")
        self._replicator.start(self._reactor.seconds(), has_peers=self._has_peers)
        self._rounds.start(self._interval_s, now=False).addErrback(self._failed, "a round")

    def stopService(self) -> Deferred[object]:
        """Cancel all exchanges. The Deferred fires when they have ended; no delayed call is left then."""
        super().stopService()
        self._replicator.wake = lambda: None
        self._replicator.give_up_confirming()
        if self._rounds.running:
            self._rounds.stop()
        for call in (self._pumping, self._timer):
            cancel(call)
        return DeferredList(self._under_way.cancel(), consumeErrors=True).addCallback(lambda _: None)

    def ask_before(self, origin: str, tag: str) -> "Deferred[State | None]":
        """Ask the member that made a write which state stood before it; None if the member is gone or does not know."""
        contact = self._replicator.contact_of(origin)
        if contact is None:
            return succeed(None)
        question = replace(self._replicator.sync_message(), before=tag)
        asked = self._exchange(Exchange(contact, Source.ANTI_ENTROPY), question)
        return asked.addCallbacks(_state_before, lambda _: None)

    def _members_changed(self) -> None:
        members = self._membership.members()
        if self._silent:
            names = {member.name for member in members}
            self._silent = {name: unproven for name, unproven in self._silent.items() if name in names}
        self._replicator.members_changed(members, self._reactor.seconds())

    def _addresses_tried(self, nobody_else: bool) -> None:
        self._replicator.addresses_tried(self._reactor.seconds(), nobody_else=nobody_else)

    def _wake(self) -> None:
        """Call `_pump` in the next turn of the reactor: once, however many changes there are in this turn."""
        if self._pumping is None and self.running:
            self._pumping = self._reactor.callLater(0, self._pump)

    def _round(self) -> None:
        try:
            self._replicator.round(self._reactor.seconds())
            self._wake()
        except Exception:  # noqa: BLE001  # a LoopingCall would end at its first error
            self._failed(Failure(), "a round")

    def _pump(self) -> None:
        """Carry out all that `Replicator` has decided, and wait for its next deadline."""
        cancel(self._pumping)
        self._pumping = None
        now, faultless = self._reactor.seconds(), True
        try:
            self._replicator.handle_timer(now)
            for rumour in self._replicator.rumours_to_send(now):
                self._send(rumour)
            for exchange in self._replicator.exchanges_to_start():
                self._start(exchange)
            for state in self._replicator.writes_to_make(now):
                # No client writes this: the state is there already. So the schema must not refuse it.
                self._writer.write(state.value, Condition.of(state.tag), force=True).addErrback(self._not_raised)
        except Exception:  # noqa: BLE001  # the node must go on after any error
            self._failed(Failure(), "spreading")
            faultless = False
        self._arm(self._replicator.next_deadline() if faultless else now + FAULT_PAUSE_S)

    def _arm(self, deadline: float | None) -> None:
        """Replace the delayed call by one for this deadline."""
        cancel(self._timer)
        if deadline is not None and self.running:
            wait_s = max(TIMER_PAUSE_MIN_S, deadline - self._reactor.seconds())
            self._timer = self._reactor.callLater(wait_s, self._pump)

    def _send(self, rumour: Rumour) -> None:
        if rumour.payload is not None:
            self._membership.send_value_event(rumour.payload, rumour.direct)
        elif rumour.raw is not None and rumour.is_gossiped:
            self._membership.relay_value_event(rumour.raw, rumour.direct)
        else:
            self._membership.copy_value_event(rumour.direct, rumour.raw)

    def _start(self, exchange: Exchange) -> None:
        """Exchange states with a member, and pass the answer or the failure to `Replicator`."""
        # Every error must reach `Replicator`, also one before the first Deferred: otherwise the member stays busy.

        def ended(result: SyncMessage | Failure | None) -> None:
            now = self._reactor.seconds()
            if isinstance(result, Failure):
                if result.check(UndecipherableError):
                    self._replicator.counters["answers_unauthenticated"] += 1
                self._tell_silent(exchange.contact, result)
                self._replicator.failed(exchange, now)
            else:
                self._tell_answering(exchange.contact.name)
                self._membership.exchanged(exchange.contact.name)
                self._replicator.answered(exchange, result, now)

        asked = self._exchange(exchange, self._replicator.statement_for(exchange))
        asked.addBoth(ended).addErrback(self._failed, "an exchange")

    def _exchange(self, exchange: Exchange, sync_message: SyncMessage) -> "Deferred[SyncMessage | None]":
        """Exchange states with a member within EXCHANGE_TIME_MAX_S, unless the service stops meanwhile."""
        under_way = maybeDeferred(self._exchange_states, exchange, sync_message)
        return self._under_way.add(under_way.addTimeout(EXCHANGE_TIME_MAX_S, self._reactor, _no_answer))

    def _tell_ready(self) -> None:
        not_ready = self._writer.not_ready  # other than learning, that is for want of voters
        ready = "ready for writes" if not_ready is None else "the value is known"
        self.log.info("{ready}: {why}", ready=ready, why=self._replicator.ready_because)

    def _tell_refused(self, who: str, why: str) -> None:
        self._refusals.info("a state that {who} pushed was refused: {why}", who=who or "somebody", why=why)

    def _tell_whole(self, state: State) -> None:
        line = "{name} did not say what led to its value, so that was taken whole: changes of this moment may be lost"
        self._refusals.info(line, name=shown(state.origin))

    def _tell_silent(self, contact: Contact, failure: Failure) -> None:
        name = contact.name
        unproven = failure.check(UndecipherableError) is not None
        # A member that starts is often silent first. If its certificate is refused after that, somebody must mend it.
        if self.running and (name not in self._silent or unproven > self._silent[name]):
            self._silent[name] = unproven
            line = "no exchange with {name}: {reason} ({url})"
            self.log.info(line, name=shown(name), reason=failure.getErrorMessage(), url=contact.url)

    def _tell_answering(self, name: str) -> None:
        if name in self._silent:
            del self._silent[name]
            self.log.info("{name} exchanges states again", name=shown(name))

    def _not_raised(self, failure: Failure) -> None:
        if failure.check(ConflictError):  # a newer state has ended the tie
            return
        if failure.check(WriteRefusedError):
            self.log.info("the tie with an original program stands: {reason}", reason=failure.getErrorMessage())
        else:
            self._failed(failure, "raising the generation above an original's")

    def _failed(self, failure: Failure, what: str) -> None:
        self.log.failure("{what} failed, and goes on", failure, what=what)


def _state_before(answer: SyncMessage | None) -> State | None:
    before = None if answer is None else answer.before
    return before if isinstance(before, State) else None


def _no_answer(_: object, timeout_s: float) -> NoReturn:
    raise RemoteProtocolError(f"it did not answer within {timeout_s:g} s")
