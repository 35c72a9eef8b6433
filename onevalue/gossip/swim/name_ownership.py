"""Decide whether this node's name is taken, as it is for a node that runs on a copy of a member's data directory.

Both nodes notice the conflict, but only the newcomer may stand back. Members probe a name only at the address that they
have accepted, so a node that has been probed owns its name for the rest of its run.

Until then, a push/pull that lists the name as alive at another address makes that address the `holder`. This node may
just have moved from there, so it asks for the name at that address. If nobody responds, the name is free at once. A
holder that has responded keeps the name until the members probe this node, so a stalled holder does not lose it.

That is too weak for a node with stored writes: members accept its address as soon as the holder restarts, and its
writes could then undo a kill switch. So once the holder has responded, such a node is *silent*. It sends no packet and
joins no push/pull, so no member can accept it. The silence ends in one of three ways:

- The holder still responds after COPY_AFTER_S. This node is then a copy, and stays silent permanently.
- The holder has not responded for COPY_AFTER_S. This node is then its replacement.
- A member probes this node, which shows that the holder's address leads here, or that this node was accepted first.
"""

from collections.abc import Callable, Collection
from typing import Final, NamedTuple

from onevalue.common.types import Address
from onevalue.gossip.swim.common import SwimShared
from onevalue.gossip.swim.events import NameHolderChanged
from onevalue.gossip.swim.members import is_addr, to_address
from onevalue.gossip.swim.states import MemberStates
from onevalue.gossip.wire.memberlist_messages import NodeState, NodeStatus

CHECK_INTERVAL_S: Final = 2.0  # the pause between two checks of the holder
COPY_AFTER_S: Final = 30.0  # longer than a restart of the holder, and than its overlap with a planned replacement
_TIMER: Final = "name holder"

CheckName = Callable[[Address, str, Callable[[bool, float], None], float], None]
"""The type of `Swim.ping_by_stream`."""


class _Responses(NamedTuple):
    """When the holder first and last responded."""

    first_s: float
    last_s: float


class NameOwnership:
    """Tracks which other node, if any, has this node's name.

    Args:
        has_writes: returns whether this node's data directory has a written document.

    Attributes:
        holder: the address of that node; None if this node may use its name.
        is_silent: whether this node must hide from the members. This implies a holder.
        is_copy: whether the holder keeps the name permanently. This implies silence.
    """

    def __init__(
        self, states: MemberStates, check_name: CheckName, has_writes: Callable[[], bool], common: SwimShared
    ) -> None:
        self.holder: Address | None = None
        self.is_silent = False
        self.is_copy = False
        self._has_writes = has_writes
        self._states = states
        self._check_name = check_name
        self._common = common
        self._is_accepted = False
        self._was_dialled_first = False
        self._is_checking = False
        self._responses: _Responses | None = None
        self._vacated: Address | None = None  # members list a node's old address until it has failed

    def probed(self) -> None:
        """Record that a member has probed this node by name."""
        if self.is_copy:
            return
        self._is_accepted = True
        self._end_silence()
        self._set_holder(None)

    def listed(self, entries: Collection[NodeState], now: float, *, is_response: bool) -> None:
        """Look for this node's name in a push/pull. Call this before any of its members is merged."""
        if self._is_accepted or self._is_checking:
            return
        live = [entry for entry in entries if entry.status in {NodeStatus.ALIVE, NodeStatus.SUSPECT}]
        address = self._other_address_in(live)
        if address is None:
            return
        if len(live) == 1:  # no member can decide between two lone nodes, so the one that dials is the newcomer
            self._was_dialled_first |= not is_response
            if self._was_dialled_first:
                return
        if address != self._vacated:
            self._set_holder(address)
        self._is_checking = True
        self._check(address, now)

    def _other_address_in(self, entries: Collection[NodeState]) -> Address | None:
        for entry in entries:
            is_namesake = entry.name == self._states.local_name and is_addr(entry.addr)
            if is_namesake and not self._states.is_own_address(entry.addr, entry.port):
                return to_address(entry.addr, entry.port or self._states.local.port)
        return None

    def _check(self, address: Address, now: float) -> None:
        def checked(is_there: bool, then: float) -> None:
            if self._is_accepted:
                return
            if is_there:
                self._holder_responded(address, then)
            else:
                self._holder_missed(address, then, asked_s=now)

        self._check_name(address, self._states.local_name, checked, now)

    def _holder_responded(self, address: Address, now: float) -> None:
        first_s = now if self._responses is None else self._responses.first_s
        self._responses = _Responses(first_s, now)
        self.is_silent = self._has_writes()
        self._set_holder(address)
        if self.is_silent and now - first_s >= COPY_AFTER_S:
            self.is_copy = True
            self._common.emit(NameHolderChanged(address, is_permanent=True))
        else:
            self._check_later(address, now)

    def _holder_missed(self, address: Address, now: float, *, asked_s: float) -> None:
        if self._responses is None:
            self._vacate(address)
            return
        if asked_s - self._responses.last_s >= COPY_AFTER_S:
            self._end_silence()
        if self.is_silent or self._has_live_peers():
            self._check_later(address, now)
        else:
            self._vacate(address)

    def _check_later(self, address: Address, now: float) -> None:
        self._common.timers.set(_TIMER, now + CHECK_INTERVAL_S, lambda due: self._check(address, due))

    def _end_silence(self) -> None:
        if self.is_silent:
            self.is_silent = False
            self._states.repeat_alive()

    def _has_live_peers(self) -> bool:
        return any(map(self._states.is_live_peer, self._states.table.records()))

    def _vacate(self, address: Address) -> None:
        self._vacated = address
        self._is_checking = False
        self._responses = None
        self._set_holder(None)

    def _set_holder(self, holder: Address | None) -> None:
        if holder != self.holder:
            self.holder = holder
            self._common.emit(NameHolderChanged(holder))
