"""Handle a copied data directory: its value is used only after the node has checked with its peers.

After a machine is cloned, restored from a backup or renamed, its directory can hold a value that the cluster never had,
even at a higher generation. The node therefore starts at generation 0 and syncs like a new node. It adopts the
directory's value only if no other node has a value. This is how a cluster is restored from a backup.

A new machine id alone does not indicate a copy: read-only images get one at each boot, and rebuilt hosts keep their
data volume. Such a directory is merged with the cluster's state if both descend from the same first write.

A voter's directory also holds consensus promises, so the directory is used only if the other voters confirm that the
stored vote belongs to this cluster (features/consensus/lineage.py).
"""

import json
from collections.abc import Callable
from dataclasses import replace
from hashlib import blake2b
from pathlib import Path

from twisted.internet.defer import Deferred
from twisted.logger import Logger

from onevalue.common.errors import JournalError
from onevalue.common.monitoring.log_text import shown
from onevalue.common.signals import Signal
from onevalue.common.types import Generation, host_port
from onevalue.node.options.config import NodeConfig
from onevalue.replication.broadcaster import ExchangeStates
from onevalue.replication.sync_messages import Exchange, SyncMessage
from onevalue.store.journal.identity import DirectoryIdentity
from onevalue.store.journal.journal import Journal
from onevalue.store.journal.records import state_at_start
from onevalue.store.state import State, context_of
from onevalue.store.store import Source, Store

MACHINE_ID = Path("/etc/machine-id")
MACHINE_ID_LENGTH = 32
PEERS_SUGGESTED_MAX = 3  # addresses in the suggested --join

_LOG = Logger(namespace="onevalue")


def identity_of(config: NodeConfig) -> DirectoryIdentity:
    return DirectoryIdentity(
        config.name, machine_fingerprint(MACHINE_ID), config.cluster_name, config.label.decode(errors="replace")
    )


def machine_fingerprint(file: Path) -> str:
    """Return a fingerprint of this machine, or "" if it has no id, as in many containers.

    It is a keyed hash, because machine-id(5) requires the id to be kept confidential.
    """
    try:
        machine_id = file.read_bytes().strip()
    except OSError:
        return ""
    if len(machine_id) != MACHINE_ID_LENGTH:  # the file says "uninitialized"
        return ""
    return blake2b(machine_id, key=b"onevalue", digest_size=8).hexdigest()


def forget_copied_peers(config: NodeConfig, journal: Journal) -> None:
    """Forget the peers in another node's directory, so that a rehearsal on a copy cannot join production.

    A node that keeps its name and has no --join keeps its peers: it may have moved, and has no other way to find them.
    """
    peers = journal.contents.peers
    identity = identity_of(config) if config.join else DirectoryIdentity(config.name)
    mismatch = identity.differences(journal.contents.home)
    if not peers or not mismatch:
        return
    journal.contents = replace(journal.contents, peers=())
    journal.save_peers(())  # at the next start, the directory has this node's identity
    if not config.join and config.agent is None:
        _LOG.warn(
            "not joining the saved peers, because this data directory was last used {where}."
            " To join them, and merge this node's writes into their document, restart with --join {addresses}",
            where=shown(mismatch),
            addresses=",".join(host_port(peer.address, peer.port) for peer in peers[:PEERS_SUGGESTED_MAX]),
        )


def copied_directory(journal: Journal, home: DirectoryIdentity, *, is_voter: bool = False) -> CopiedDirectory | None:
    """Return a `CopiedDirectory` if the stored state needs confirmation; else claim the directory and return None.

    `is_voter` says whether this node is a voter of a strict cluster.
    """
    contents = journal.contents
    mismatch = home.differences(contents.home)
    state = state_at_start(contents)
    has_strict_vote = bool(contents.vote and json.loads(contents.vote)["era"]["voters"])
    if mismatch and has_strict_vote and is_voter and state is not None:
        _LOG.warn(
            "this data directory was last used {where}: its value and vote need the other voters' confirmation",
            where=shown(mismatch),
        )
        return CopiedDirectory(journal, state, home, awaits_voters=True)
    if mismatch and contents.vote:
        journal.contents = replace(contents, vote="")
        if has_strict_vote:
            # The vote stays on disk with the old identity, in case this is a voter started under the wrong name.
            state = contents.state or state
        else:  # no write depends on a vote of an open epoch, but its base state would return at the next start
            journal.save_vote("").addErrback(lambda failure: failure.trap(JournalError) and None)
    if mismatch and state is not None:
        is_same_node = not replace(home, machine="").differences(contents.home)
        _LOG.warn(
            "this data directory was last used {where}: its value is used only if no other node has one{unless}",
            where=shown(mismatch),
            unless=", or if it belongs to the same cluster" if is_same_node else "",
        )
        return CopiedDirectory(journal, state, None if has_strict_vote else home, is_same_node=is_same_node)
    if contents.home != home.text:
        journal.save_home(home.text)
    return None


class CopiedDirectory:
    """Decides whether to adopt the state in a copied directory.

    Args:
        home: this node's identity, to record afterwards; None to keep the identity already stored.
        awaits_voters: whether the other voters make the decision. If so, `conclude` applies it, and `settle` does
            nothing.

    Attributes:
        concluded: sent with whether the directory's state is used.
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
        self.concluded: Signal[[bool]] = Signal(lambda _: _LOG.failure("internal error in a feature"))
        self._is_same_node = is_same_node
        self._journal = journal
        self._state = state
        self._home = home
        self._is_undecided = True
        self._is_superseded = False
        self._empty: set[str] = set()  # members that had no value when first contacted
        journal.doubt()

    @property
    def first(self) -> State:
        """The node's initial state: the same value at generation 0, so that any write supersedes it."""
        return self._state.changed(generation=Generation(0), context=None)

    def observing(self, exchange_states: ExchangeStates) -> ExchangeStates:
        """Wrap `exchange_states` to record which members have a value."""

        def exchange_and_observe(
            exchange: Exchange, sync_message: SyncMessage, on_transfer: Callable[[int], None]
        ) -> Deferred[SyncMessage | None]:
            return exchange_states(exchange, sync_message, on_transfer).addCallback(
                self._observe, exchange.contact.name
            )

        return exchange_and_observe

    def _observe(self, reply: SyncMessage | None, name: str) -> SyncMessage | None:
        if reply is None or not self._is_undecided:
            return reply
        if reply.generation == 0:
            self._empty.add(name)
            return replace(reply, learning=True)  # keep syncing: others may have a value
        # A member that was empty before got its value from a copied directory too. The newest such value wins.
        if name not in self._empty:
            self._is_superseded = True
        return reply

    def settle(self, store: Store) -> None:
        """Decide whether to adopt the copied state, once the node's initial sync is over."""
        self._is_undecided = False
        if self.awaits_voters:
            return
        is_superseded = store.current.generation > 0 and (self._is_superseded or not self._empty)
        if is_superseded and not (self._is_same_node and _are_related(self._state, store.current)):
            self.conclude(store, None)
        else:
            self.conclude(store, "the other nodes share its history" if is_superseded else "no other node has a value")

    def conclude(self, store: Store, why: str | None) -> None:
        """Adopt the directory's state and log `why`. If `why` is None, keep that state only in the history."""
        self._is_undecided = False
        if why is None:
            decision = "other nodes have a value; the directory's {value} (generation {generation}) is kept as history"
        else:
            decision = why + ", so using {value} (generation {generation}) from the data directory"
            self._journal.trust(self._state)
            store.merge(self._state, Source.JOIN)
        self.concluded.send(why is not None)
        if self._home is not None:
            self._journal.save_home(self._home.text)
        _LOG.info(decision, value=shown(self._state.text.decode()), generation=self._state.generation)


def _are_related(one: State, other: State) -> bool:
    """Return whether two states have a write in common."""
    ours = context_of(one)
    theirs = context_of(other)
    return not ours.versions.keys().isdisjoint(theirs.versions)
