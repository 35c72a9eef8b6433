"""Decide how the value spreads: which states this node takes, which members it asks, and what it sends them.

A value spreads in three ways:

1. Rumour: a new state leaves the node that wrote it at once, as a Serf user event (`dissemination`).
2. Anti-entropy: every 2 s the node exchanges states with random members over HTTP (`peers`).
3. Join: a node that starts asks the others for their state before it takes writes (`bootstrap`).

`Replicator` has no clock, socket or timer. `Broadcaster` passes in what happened, with the time `now`, and collects
what is to be done: `exchanges_to_start`, `rumours_to_send`, `writes_to_make` and `next_deadline`.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from math import inf

from onevalue.common.deadlines import earliest
from onevalue.common.members import Member, UserEvent
from onevalue.common.signals import Signal
from onevalue.common.types import Rng
from onevalue.gossip.settings import SpreadSettings
from onevalue.replication.acknowledgements import Confirmed, PendingAcks
from onevalue.replication.admission import refuse_pulled
from onevalue.replication.bootstrap import Learning
from onevalue.replication.cluster_name import ClusterName
from onevalue.replication.digest_comparison import DigestComparison, mark_of
from onevalue.replication.dissemination import Dissemination
from onevalue.replication.fetching import Missed
from onevalue.replication.original_program import TieWatch
from onevalue.replication.peers import Contact, Contacts, PeerStates
from onevalue.replication.pending_exchanges import PendingExchanges
from onevalue.replication.rumours import Rumour
from onevalue.replication.sync_messages import NO_TAG, Exchange, PushOutcome, SyncMessage, stating
from onevalue.store.state import State, context_of
from onevalue.store.store import Change, Source, Store

COUNTERS = (
    *("states_refused", "events_malformed", "events_sent", "exchanges", "compared", "failures", "fetches"),
    "originals_skipped",
    *("answers_unauthenticated", "statements_unauthenticated", "originals_refused"),
)
"""Names of the counters. `Broadcaster` and the routes count the last three: they check signatures before they call
`Replicator`.
"""


class Replicator:
    """Decides for one node.

    Args:
        name: name of this node.
        store: holds the value; `Replicator` observes it.
        settings: limits and rates.
        rng: source of random choices.
        cluster: checks the cluster name of sync messages and events. By default the cluster has no name.

    Attributes:
        wake: called when there may be something new to collect.
        tell_whole: called with a state that was taken without its past, so that changes may be lost.
        tell_refused: called with the name of a node that pushed a state ("" if unknown) and the reason why the state
            was refused.
        annotate: adds the fields of features to each statement of this node.
        on_sync_message: called with each statement of another node, after its state was merged.
        counters: number of events since the start, by the names in COUNTERS.
    """

    def __init__(
        self, *, name: str, store: Store, settings: SpreadSettings, rng: Rng, cluster: ClusterName | None = None
    ) -> None:
        self.name = name
        self._cluster = cluster or ClusterName()
        self.wake: Callable[[], None] = lambda: None
        self.tell_whole: Callable[[State], None] = lambda _state: None
        self.tell_refused: Callable[[str, str], None] = lambda _name, _reason: None
        self.annotate: Callable[[SyncMessage], SyncMessage] = lambda sync_message: sync_message
        self.on_sync_message: Callable[[SyncMessage], None] = lambda _statement: None
        self.counters = dict.fromkeys(COUNTERS, 0)
        self._store = store
        self._settings = settings
        self._contacts = Contacts(name, settings, rng)
        self._ready: Signal[[]] = Signal(store.on_error)
        self._learning = Learning(settings, self._ready.send)
        self._ties = TieWatch(settings.tie_patience_s)
        self._confirming = PendingAcks(rng, store.writer)
        self._holdings = PeerStates()
        self._pending_exchanges = PendingExchanges(self._contacts)
        self._comparing = DigestComparison()
        self._push = Dissemination(
            name=name,
            store=store,
            settings=settings,
            rng=rng,
            cluster=self._cluster,
            contacts=self._contacts,
            agenda=self._pending_exchanges,
            counters=self.counters,
            wake=lambda: self.wake(),  # noqa: PLW0108  # the owner replaces these three later
            on_whole=lambda state: self.tell_whole(state),  # noqa: PLW0108
            on_refused=lambda sender, reason: self.tell_refused(sender, reason),  # noqa: PLW0108
        )
        store.observe(self._changed)

    # State of this node ---------------------------------------------------------------------------------------------

    @property
    def learning(self) -> bool:
        """True while this node takes no writes, because its cluster may hold a newer state than this node knows."""
        return self._learning.active

    @property
    def ready_because(self) -> str:
        """Reason why learning ended, for people."""
        return self._learning.ended_because

    def observe_ready(self, observer: Callable[[], None]) -> None:
        """Call `observer` when learning has ended. The observer must not write."""
        self._ready.connect(observer)

    def retry_after_s(self, now: float) -> float:
        """Return the seconds until learning ends at the latest; 0 if learning has ended."""
        deadline = self._learning.deadline
        return 0.0 if deadline is None else max(0.0, deadline - now)

    @property
    def held(self) -> State:
        """The state that this node holds."""
        return self._store.current

    def holds(self, name: str) -> bool | None:
        """Return whether a member holds the same state as this node.

        False means that the member still named an older state after it had heard of ours. None means not known.
        """
        return self._holdings.holds(name, self._store.current)

    @property
    def missed(self) -> Missed | None:
        """The newer state that this node has heard of and has not got; None if there is none."""
        return self._push.fetching.missed

    # What this node says --------------------------------------------------------------------------------------------

    def sync_message(self, *, whole: bool = False) -> SyncMessage:
        """Return this node's statement. A large value is in it only if `whole`; else its tag is."""
        return self._completed(SyncMessage(self.name, self.learning, **stating(self._store.current, whole=whole)))

    def statement_for(self, exchange: Exchange) -> SyncMessage:
        """Return the statement that begins an exchange, with a large value only if the member needs to be sent it."""
        name, current = exchange.contact.name, self._store.current
        # A member that is to confirm a write cannot do so before it has the value.
        wanted = exchange.confirm or self._holdings.lacks(name, current)
        whole = exchange.contact.original or (wanted and not self._holdings.has(name, current))
        return replace(self.sync_message(whole=whole), confirm=exchange.confirm)

    @property
    def held_mark(self) -> bytes:
        """What acks of probes say of the state that this node holds; nothing while it learns."""
        return b"" if self.learning else mark_of(self._store.current)

    def answer_to(self, sync_message: SyncMessage, held: State, *, durable: bool = False) -> SyncMessage:
        """Return the answer to another node's statement, with the whole state if the other node has an older one.

        Args:
            sync_message: what the other node said; `receive_sync_message` has dealt with it.
            held: the state that this node held after that.
            durable: True if `held` is on this node's disk and the other node asked for that.
        """
        if self._cluster.refuse_message(sync_message.name, sync_message.cluster):  # reveal nothing but the name
            return SyncMessage(self.name, learning=True, state=None, named=NO_TAG, cluster=self._cluster.token)
        # An old node can never agree on a deep context, and would be sent the whole state in every exchange.
        is_comparable = sync_message.merges_by_key or not context_of(held).is_deep
        differs = sync_message.tag != held.tag or (is_comparable and sync_message.digest not in {"", held.digest})
        lacks = sync_message.generation <= held.generation and differs
        if self._contacts.knows(sync_message.name):
            self._holdings.answered(sync_message.name, held.tag if lacks else sync_message.tag, held.tag)
        return self._completed(SyncMessage(self.name, self.learning, durable=durable, **stating(held, whole=lacks)))

    def contact_of(self, name: str) -> Contact | None:
        """Return how to reach a member that runs OneValue; None if there is none of this name."""
        return self._contacts.tagged_named(name)

    def is_present(self, name: str) -> bool:
        """Return whether a member is alive or leaving."""
        return self._push.is_present(name)

    # Inputs ---------------------------------------------------------------------------------------------------------

    def start(self, now: float, *, has_peers: bool) -> None:
        """Start: take writes at once, or learn first if there is `has_peers`."""
        if has_peers:
            self._learning.start(now)
        else:
            self._ready.send()
        self.wake()

    def addresses_tried(self, now: float, *, nobody_else: bool) -> None:
        """Note that each join address was dialled at least once. `nobody_else`: all of them lead to this node."""
        self._learning.addresses_tried(nobody_else=nobody_else)
        self._settle(now)
        self.wake()

    def members_changed(self, members: Sequence[Member], now: float) -> None:
        """Take the new list of members, sorted by name. A node that was alone asks the first other one at once."""
        was_alone = not self._contacts.tagged()
        self._push.members = members
        self._contacts.update(members)
        self._holdings.keep([contact.name for contact in self._contacts.tagged()])
        if was_alone and not self.learning:
            for contact in self._contacts.tagged()[:1]:
                self._pending_exchanges.want(contact, Source.JOIN)
        self._settle(now)
        self.wake()

    def receive_sync_message(self, sync_message: SyncMessage, now: float) -> PushOutcome:
        """Take the state that another node pushed with `POST /notify`, or fetch it if the node sent only its tag."""
        if refused := self._cluster.refuse_message(sync_message.name, sync_message.cluster):
            return PushOutcome(changed=False, refused=refused)
        if sync_message.state is not None:
            outcome = self._push.receive_push(sync_message.state, now)
        else:
            outcome = PushOutcome(
                changed=False, refused=self._push.refuse(sync_message.generation, sync_message.name, now)
            )
            if outcome.refused is None:
                self._push.fetch(sync_message.tag, [sync_message.name], Source.NOTIFY, now)
        self.on_sync_message(sync_message)
        return outcome

    def receive_original(self, state: State, now: float) -> PushOutcome:
        """Take a state that was pushed in the original program's form. It does not prove the name of the sender."""
        if self._store.current.is_strict:
            return PushOutcome(changed=False, refused="voters decide the writes of this cluster")
        outcome = self._push.receive_push(state, now)
        if self._store.current.is_integer:  # an original takes integers only, so no new generation could end a tie
            self._ties.original_pushed(state, self._store.current, now)
        self.wake()
        return outcome

    def receive_events(self, events: Sequence[UserEvent], now: float) -> None:
        """Handle one event that arrived by gossip, or all those of a push/pull."""
        self._push.receive_events(events, now)

    def answered(self, exchange: Exchange, sync_message: SyncMessage | None, now: float) -> None:
        """Take a member's answer. None: the member answered as the original program does, with 200 and no state."""
        contact = exchange.contact
        is_foreign = sync_message is not None and self._cluster.refuse_message(sync_message.name, sync_message.cluster)
        if is_foreign or (sync_message is None and not contact.original):
            self.failed(exchange, now)
            return
        self._pending_exchanges.end(exchange)
        if sync_message is None:
            self._contacts.confirm_original(contact)
        elif refuse_pulled(sync_message.generation) is None:
            self._learn(exchange, sync_message, now)
        else:
            self.counters["states_refused"] += 1
            self._learning.failed(contact, now)  # this node has not got what the member knows
        self._over(contact, None if sync_message is None else sync_message.tag, now)

    def failed(self, exchange: Exchange, now: float) -> None:
        """Note that a member did not answer in time, or answered with nonsense."""
        self._pending_exchanges.end(exchange)
        self.counters["failures"] += 1
        self._contacts.doubt_original(exchange.contact)
        self._learning.failed(exchange.contact, now)
        self._over(exchange.contact, None, now)

    def confirm(
        self,
        state: State,
        needed: int,
        *,
        by_all: bool,
        until: float,
        done: Callable[[Confirmed], None],
        durable: bool = True,
    ) -> None:
        """Ask other members to hold a write of this node on their disks.

        Args:
            state: the state that was written.
            needed: number of nodes that are to hold the state, this node included. `by_all` overrides it.
            by_all: True to wait for every member that runs OneValue now.
            until: time to give up, in seconds of `now`.
            done: called once with the result. It must not raise.
            durable: False if this node has no journal; then this node does not count.

        Raises:
            BusyError: too many writes wait already. Nothing was asked, and `done` is not called.
        """
        names = self._contacts.own_names() if by_all else None
        needed = needed if names is None else 1 + len(names)
        here = 1 if durable else 0
        self._confirming.begin(state, needed, names, until, self._store.current, done, here)
        self.wake()

    def give_up_confirming(self) -> None:
        """End all waits for confirmations, because this node stops. Each writer gets the result so far."""
        self._confirming.expire(inf)

    @property
    def confirms(self) -> bool:
        """True if one more write may wait for confirmations."""
        return not self._confirming.full

    def compare(self, name: str, mark: bytes) -> None:
        """Take the `held_mark` of a member. Exchange states with it at once if it holds another one than this node."""
        contact, current = self.contact_of(name), self._store.current
        if contact is None or self.learning or not self._settings.members_to_notify:
            return
        self._comparing.compared()
        self.counters["compared"] += 1
        if mark == mark_of(current):
            self._holdings.answered(name, current.tag, current.tag)
        else:
            self._pending_exchanges.want(contact, Source.ANTI_ENTROPY)
            self.wake()

    def round(self, now: float) -> None:
        """Begin a round of anti-entropy with random members."""
        self._cluster.tick(now)
        integer, wanted = self._store.current.is_integer, self._settings.members_to_notify
        # An original program says nothing in acks, and is not to be called less often because others do.
        count = wanted if self._contacts.originals else self._comparing.left(wanted)
        for contact in self._contacts.pick(count, now, originals=integer):
            self._pending_exchanges.want(contact, Source.ANTI_ENTROPY)
        if not integer:
            self.counters["originals_skipped"] += self._contacts.originals
        self.wake()

    def handle_timer(self, now: float) -> None:
        """Decide all that is due at `now`. The caller collects the outputs afterwards; `wake` is not called."""
        self._settle(now)
        if (late := self._push.fetching.overdue(now)) is not None:
            self._push.take_whole(late)
        self._confirming.expire(now)
        for contact in self._confirming.whom_to_ask(
            self._pending_exchanges.idle(), self._store.current.generation, now
        ):
            self._pending_exchanges.want(contact, Source.ANTI_ENTROPY, confirm=True)
        fetch = self._push.fetching.whom_to_ask(self._pending_exchanges.idle(), now)
        if fetch is not None:
            self.counters["fetches"] += 1
            self._pending_exchanges.want(*fetch)

    # Outputs --------------------------------------------------------------------------------------------------------

    def next_deadline(self) -> float | None:
        """Return when to call `handle_timer` next, in seconds of `now`; None if there is nothing to wait for."""
        question = (
            self._learning.next_question(self._pending_exchanges.idle(), self._pending_exchanges.questions)
            if self.learning
            else None
        )
        tie = None if self.learning else self._ties.deadline
        parts = self._learning, self._push.outgoing, self._push.fetching, self._confirming
        return earliest(question, tie, *(part.deadline for part in parts))

    def exchanges_to_start(self) -> list[Exchange]:
        """Return the exchanges to start now. The caller ends each with `answered` or `failed`."""
        wanted = self._pending_exchanges.take_wanted(self._store.current)
        self.counters["exchanges"] = self._pending_exchanges.begun
        return wanted

    def rumours_to_send(self, now: float) -> list[Rumour]:
        """Return the value events to send now."""
        rumours = self._push.outgoing.to_send(self._store.current, self._push.members, now)
        self.counters["events_sent"] = self._push.outgoing.sent
        return rumours

    def writes_to_make(self, now: float) -> list[State]:
        """Return the states to write again with the same value, each to end a tie with an original program.

        The write must demand that very state (If-Match): otherwise it would bring an old value back over a newer one.
        """
        ends_ties = not self.learning and not self._store.current.is_strict
        return self._ties.take_due(self._store.current, now) if ends_ties else []

    # Inside ---------------------------------------------------------------------------------------------------------

    def _completed(self, sync_message: SyncMessage) -> SyncMessage:
        return self.annotate(replace(sync_message, cluster=self._cluster.token))

    def _learn(self, exchange: Exchange, sync_message: SyncMessage, now: float) -> None:
        """Take the state that a member answered with, and note what the member holds."""
        contact = exchange.contact
        source = Source.JOIN if self.learning else exchange.source
        was_sent_whole = self._holdings.lacks(contact.name, self._store.current)
        self._holdings.answered(contact.name, sync_message.tag, exchange.our_tag)
        if sync_message.state is not None:
            self._store.merge(sync_message.state, source)
            self._push.patches.retry()
        else:
            self._push.fetch(sync_message.tag, [contact.name], source, now)
        self.on_sync_message(sync_message)
        self._learning.answered(contact, learning=sync_message.learning, now=now)
        # By now another node, or this one, may have the member's address: its disk must not count as the member's.
        if sync_message.durable and sync_message.name == contact.name:
            self._confirming.holds(contact.name, sync_message, self._store.current)
        lacks = self._holdings.lacks(contact.name, self._store.current)
        if lacks and not was_sent_whole and not self._contacts.reaches_us(contact):
            self._pending_exchanges.want(
                contact, exchange.source
            )  # the member cannot fetch the state from here, so send it

    def _over(self, contact: Contact, tag: str | None, now: float) -> None:
        """Go on after an exchange. `tag` names the state that the member holds; None if that is not known."""
        self._push.fetching.ended(contact.name, tag, now)
        self._confirming.ended(contact.name, now)
        self._settle(now)
        self.wake()

    def _settle(self, now: float) -> None:
        """End learning if enough is known, else ask the next members."""
        if self.learning:
            self._learning.check(self._contacts.tagged(), now, others=self._contacts.any_plain())
        if self.learning:
            for contact in self._learning.whom_to_ask(
                self._pending_exchanges.idle(), self._pending_exchanges.questions, now
            ):
                self._pending_exchanges.ask(contact)

    def _changed(self, change: Change) -> None:
        self._push.changed(change)
        self._confirming.holds_now(change.new)
