"""A data folder that was copied: its node asks the others before the value of the folder counts.

Machines are made from images, backups are restored, hosts get other names. Such a folder may hold a value that its
cluster never had, and a generation above that of the cluster. So the node begins below all that was ever written, and
learns like one without a disk. If no other node has a value, that of the folder counts: so a cluster is restored.

A new machine id alone does not make a copy: read-only images get one at each boot, and rebuilt hosts keep their data
volume. Such a directory is merged with the cluster's state if both descend from the same first write.

A voter's directory is stricter, as its vote holds promises: it counts only if the other voters confirm that the vote is
this cluster's (features/consensus/lineage.py).
"""

import json
from dataclasses import replace
from hashlib import blake2b
from pathlib import Path

from twisted.internet.defer import Deferred
from twisted.logger import Logger

from onevalue.common.errors import JournalError
from onevalue.common.logs import shown
from onevalue.common.types import Generation
from onevalue.node.config import NodeConfig
from onevalue.replication.broadcaster import ExchangeStates
from onevalue.replication.sync_messages import Exchange, SyncMessage
from onevalue.store.crdt.merging import BEGINNING_S
from onevalue.store.journal.identity import DirectoryIdentity
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.records import state_at_start
from onevalue.store.state import State, context_of
from onevalue.store.store import Source, Store

MACHINE_ID = Path("/etc/machine-id")
MACHINE_ID_LENGTH = 32

_LOG = Logger(namespace="onevalue")


def identity_of(config: NodeConfig) -> DirectoryIdentity:
    """Return the marks that a node leaves in its data folder."""
    return DirectoryIdentity(
        config.name, machine_mark(MACHINE_ID), config.cluster_name, config.label.decode(errors="replace")
    )


def machine_mark(file: Path) -> str:
    """Return what is different on each machine; "" if nothing is known, as in many containers.

    It does not give the machine's id away, which machine-id(5) wants to be kept secret.
    """
    try:
        machine_id = file.read_bytes().strip()
    except OSError:
        return ""
    is_made = len(machine_id) == MACHINE_ID_LENGTH  # else it says that the system has never started
    return blake2b(machine_id, key=b"onevalue", digest_size=8).hexdigest() if is_made else ""


def copied_directory(journal: Journal, home: DirectoryIdentity, *, is_voter: bool = False) -> "CopiedDirectory | None":
    """Return who decides whether the state of a folder counts; None if it does, and then leave the marks of this node.

    `is_voter`: this node is a voter of a strict cluster.
    """
    contents = journal.contents
    stranger, state = home.stranger(contents.home), state_at_start(contents)
    has_strict_vote = bool(contents.vote and json.loads(contents.vote)["era"]["voters"])
    if stranger and has_strict_vote and is_voter and state is not None:
        _LOG.warn(
            "this data directory was last used {stranger}: its value and vote count once the other voters confirm them",
            stranger=shown(stranger),
        )
        return CopiedDirectory(journal, state, home, awaits_voters=True)
    if stranger and contents.vote:
        journal.contents = replace(contents, vote="")
        if has_strict_vote:
            # The vote stays on disk with the old identity, in case this is a voter started under the wrong name.
            state = contents.state or state
        else:  # no write depends on a vote of an open epoch, but its base state would return at the next start
            journal.save_vote("").addErrback(lambda failure: failure.trap(JournalError) and None)
    if stranger and state is not None:
        is_same_node = not replace(home, machine="").stranger(contents.home)
        _LOG.warn(
            "this data folder was last used {stranger}: its value counts only if no other node has one{unless}",
            stranger=shown(stranger),
            unless=", or if it belongs to the same cluster" if is_same_node else "",
        )
        return CopiedDirectory(journal, state, None if has_strict_vote else home, is_same_node=is_same_node)
    if contents.home != home.text:
        journal.save_home(home.text)
    return None


class CopiedDirectory:
    """Decides whether the state of a copied folder counts.

    Args:
        journal: of the folder.
        state: that the folder holds.
        home: the marks of this node; None to leave those of the directory unchanged.
        is_same_node: only the machine id has changed.
        awaits_voters: the other voters decide, by `conclude`, and `settle` does nothing.
    """

    def __init__(
        self,
        journal: Journal,
        state: State,
        home: DirectoryIdentity | None,
        *,
        is_same_node: bool = False,
        awaits_voters: bool = False,
    ) -> None:
        self.awaits_voters = awaits_voters
        self._is_same_node = is_same_node
        self._journal = journal
        self._state = state
        self._home = home
        self._is_open = True
        self._is_overruled = False
        self._empty: set[str] = set()  # members that had no value when they were asked first
        journal.doubt()

    @property
    def first(self) -> State:
        """The state with which the node begins: the same value, below all states that somebody has written."""
        return self._state.changed(generation=Generation(0), context=None)

    def hearing(self, exchange_states: ExchangeStates) -> ExchangeStates:
        """Return a function that exchanges states as this one does, and hears what the members hold."""

        def exchange_and_hear(exchange: Exchange, sync_message: SyncMessage) -> "Deferred[SyncMessage | None]":
            return exchange_states(exchange, sync_message).addCallback(self._hear, exchange.contact.name)

        return exchange_and_hear

    def _hear(self, told: SyncMessage | None, name: str) -> SyncMessage | None:
        if told is None or not self._is_open:
            return told
        if told.generation == 0:
            self._empty.add(name)
            return replace(told, learning=True)  # it must not end the learning: others may have a value
        # A member that was empty before has its value from a copied folder, too. The newest of those counts.
        self._is_overruled |= name not in self._empty
        return told

    def settle(self, store: Store) -> None:
        """Decide. Call this when the node has learnt what there is to learn."""
        self._is_open = False
        if self.awaits_voters:
            return
        is_overruled = store.current.generation > 0 and (self._is_overruled or not self._empty)
        if is_overruled and not (self._is_same_node and _are_related(self._state, store.current)):
            self.conclude(store, None)
        else:
            self.conclude(store, "the other nodes share its history" if is_overruled else "no other node has a value")

    def conclude(self, store: Store, why: str | None) -> None:
        """Adopt the directory's state for the reason `why`, or leave it in the history if that is None."""
        self._is_open = False
        if why is None:
            decision = "other nodes have a value; {value} at generation {generation} of the data folder is history now"
        else:
            decision = why + ", so {value} at generation {generation} of the data folder counts"
            self._journal.trust(self._state)
            store.merge(self._state, Source.JOIN)
        if self._home is not None:
            self._journal.save_home(self._home.text)
        _LOG.info(decision, value=shown(self._state.text.decode()), generation=self._state.generation)


def _are_related(one: State, other: State) -> bool:
    """Return whether two states have a write in common.

    Two-level contexts name their cluster by the time of its first write, and a state without a context by its own.
    """
    ours, theirs = context_of(one), context_of(other)
    if ours.is_deep or theirs.is_deep:
        return not ours.versions.keys().isdisjoint(theirs.versions)
    first, second = ours.cluster or one.time, theirs.cluster or other.time
    return bool(first and second) and abs(first - second) <= BEGINNING_S
