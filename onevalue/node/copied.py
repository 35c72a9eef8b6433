"""A data folder that was copied: its node asks the others before the value of the folder counts.

Machines are made from images, backups are restored, hosts get other names. Such a folder may hold a value that its
cluster never had, and a generation above that of the cluster. So the node begins below all that was ever written, and
learns like one without a disk. If no other node has a value, that of the folder counts: so a cluster is restored.

A new machine id alone does not make a copy: read-only images get one at each boot, and rebuilt hosts keep their data
volume. Such a directory is merged with the cluster's state if both descend from the same first write.
"""

from dataclasses import replace
from hashlib import blake2b
from pathlib import Path

from twisted.internet.defer import Deferred
from twisted.logger import Logger

from onevalue.common.types import Generation
from onevalue.lib.logs import shown
from onevalue.node.config import NodeConfig
from onevalue.replication.broadcaster import ExchangeStates
from onevalue.replication.statements import Exchange, Statement
from onevalue.store.home import Home
from onevalue.store.journal import Journal
from onevalue.store.merging import BEGINNING_S, past_of
from onevalue.store.state import State
from onevalue.store.store import Source, Store

MACHINE_ID = Path("/etc/machine-id")
MACHINE_ID_LENGTH = 32

_LOG = Logger(namespace="onevalue")


def home_of(config: NodeConfig) -> Home:
    """Return the marks that a node leaves in its data folder."""
    return Home(config.name, machine_mark(MACHINE_ID), config.cluster_name, config.label.decode(errors="replace"))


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


def copied_folder(journal: Journal, home: Home) -> "CopiedFolder | None":
    """Return who decides whether the state of a folder counts; None if it does, and then leave the marks of this node.

    That of a voter always counts: it has made promises.
    """
    contents = journal.contents
    stranger = home.stranger(contents.home)
    if stranger and contents.state is not None and not contents.vote:
        is_same_node = not replace(home, machine="").stranger(contents.home)
        _LOG.warn(
            "this data folder was last used {stranger}: its value counts only if no other node has one{unless}",
            stranger=shown(stranger),
            unless=", or if it belongs to the same cluster" if is_same_node else "",
        )
        return CopiedFolder(journal, contents.state, home, is_same_node=is_same_node)
    if contents.home != home.text:
        journal.save_home(home.text)
    return None


class CopiedFolder:
    """Decides whether the state of a copied folder counts.

    Args:
        journal: of the folder.
        state: that the folder holds.
        home: the marks of this node.
        is_same_node: only the machine id has changed.
    """

    def __init__(self, journal: Journal, state: State, home: Home, *, is_same_node: bool) -> None:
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
        return self._state.changed(generation=Generation(0), past=None)

    def hearing(self, exchange_states: ExchangeStates) -> ExchangeStates:
        """Return a function that exchanges states as this one does, and hears what the members hold."""

        def exchange_and_hear(exchange: Exchange, statement: Statement) -> "Deferred[Statement | None]":
            return exchange_states(exchange, statement).addCallback(self._hear, exchange.contact.name)

        return exchange_and_hear

    def _hear(self, told: Statement | None, name: str) -> Statement | None:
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
        is_overruled = store.current.generation > 0 and (self._is_overruled or not self._empty)
        if is_overruled and not (self._is_same_node and _are_related(self._state, store.current)):
            decision = "other nodes have a value; {value} at generation {generation} of the data folder is history now"
        else:
            why = "the other nodes share its history" if is_overruled else "no other node has a value"
            decision = why + ", so {value} at generation {generation} of the data folder counts"
            self._journal.trust(self._state)
            store.merge(self._state, Source.JOIN)
        self._journal.save_home(self._home.text)
        _LOG.info(decision, value=shown(self._state.text.decode()), generation=self._state.generation)


def _are_related(one: State, other: State) -> bool:
    """Return whether two states descend from the same first write.

    A state without a causal context identifies its cluster by its own time, as the writes that follow it do.
    """
    first, second = (past_of(state).cluster or state.time for state in (one, other))
    return bool(first and second) and abs(first - second) <= BEGINNING_S
