"""Decide when a starting node may export its value to readers that cannot compare states.

Such readers accept any document, so a node that was down, or has lost its disk, could undo a kill switch for them.
There are two stages. The value files and `--ofrep` wait until the node has *caught up*, since their readers have no
other copy. flagd's providers and browsers keep the last value that they received, so they wait until it is *fresh*.
"""

from onevalue.common.signals import Signal
from onevalue.replication.sync_messages import SyncMessage
from onevalue.store.store import Change, Source, Store


class Freshness:
    """A node without peers exports any value. A node with peers waits for all of these:

    - It has caught up: its initial sync has ended, and the last member that it exchanged states with has no changes
      that it lacks.
    - It has merged a member's state, or else the value is its own: it had that value when it stopped waiting, or a
      client wrote it here. A gossip event alone does not count, since a late join replays old events.
    - The value has been written. Members that agree on their initial value may all have lost their disks.

    Every later state is newer, so `has_caught_up` and `is_fresh` then stay true, and each signal is sent only once.
    A node without peers has caught up from the start, so it never sends `caught_up`.
    """

    def __init__(self, store: Store, *, has_peers: bool) -> None:
        self.caught_up: Signal[[]] = Signal(store.on_error)
        self.has_caught_up = not has_peers
        self.became_fresh: Signal[[]] = Signal(store.on_error)
        self.is_fresh = False
        self._is_ready = False
        self._is_behind = False
        self._is_synchronized = False
        self._has_own_value = False
        self._store = store
        self._has_peers = has_peers
        store.observe(self._changed)

    def message_received(self, message: SyncMessage) -> None:
        """Record a member's sync message. It omits a large state of a lower generation, even a concurrent one."""
        is_merged = message.state is not None or message.tag == self._store.current.tag
        self._is_synchronized |= is_merged
        if not message.learning:
            self._is_behind = not is_merged
        self._check()

    def initial_sync_ended(self) -> None:
        self._is_ready = True
        self._has_own_value |= self._store.current.count > 0
        self._check()

    def stop_waiting(self) -> None:
        """Give up on changes that a member has not sent."""
        self._is_behind = False
        self._check()

    def _changed(self, change: Change) -> None:
        if change.source in {Source.SET, Source.VOTE, Source.JOIN}:
            self._has_own_value = True
            self._is_behind = False
        self._check()

    def _check(self) -> None:
        if self.is_fresh or not self._is_ready:
            return
        if not (self.has_caught_up or self._is_behind):
            self.has_caught_up = True
            self.caught_up.send()
        is_trusted = self._store.current.count > 0 and (self._is_synchronized or self._has_own_value)
        if not self._has_peers or (is_trusted and not self._is_behind):
            self.is_fresh = True
            self.became_fresh.send()
