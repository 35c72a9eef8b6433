"""Decide when a starting node may export its flags.

flagd's providers accept any document, so a node that was down, or has lost its disk, could take running programs back
to an older value. Until it exports one, they keep the last value that they received.
"""

from onevalue.replication.sync_messages import SyncMessage
from onevalue.store.state import State
from onevalue.store.store import Source


class Freshness:
    """A node without peers exports any value. A node with peers waits for all of these:

    - Its initial sync has ended, and the last member that it exchanged states with has no changes that it lacks.
    - It has merged a member's state, or else the value is its own: it had that value when it stopped waiting, or a
      client wrote it here. A gossip event alone does not count, since a late join replays old events.
    - The value has been written. Members that agree on their initial value may all have lost their disks.
    """

    def __init__(self, *, has_peers: bool) -> None:
        self._has_peers = has_peers
        self._is_ready = self._is_behind = self._is_synchronized = self._has_own_value = False

    def allows(self, current: State) -> bool:
        """Return whether the export may begin. Once it has, every later state is newer, so it never ends."""
        is_trusted = current.generation > 0 and not self._is_behind and (self._is_synchronized or self._has_own_value)
        return self._is_ready and (is_trusted or not self._has_peers)

    def message_received(self, message: SyncMessage, current: State) -> None:
        """Record a member's sync message. It omits a large state of a lower generation, even a concurrent one."""
        is_merged = message.state is not None or message.tag == current.tag
        self._is_synchronized |= is_merged
        if not message.learning:
            self._is_behind = not is_merged

    def initial_sync_ended(self, current: State) -> None:
        """Record that the node accepts writes, because a member responded or because none did in time."""
        self._is_ready = True
        self._has_own_value |= current.generation > 0

    def state_changed(self, source: Source) -> None:
        """Record a new state."""
        if source in {Source.SET, Source.VOTE, Source.JOIN}:
            self._has_own_value, self._is_behind = True, False

    def timed_out(self) -> None:
        """Stop waiting for changes that a member has not sent."""
        self._is_behind = False
