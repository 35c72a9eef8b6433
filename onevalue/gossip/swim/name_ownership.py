"""Decide whether this node's name is taken, as it is for a node that runs on a copy of a member's data directory.

Both nodes notice the conflict, but only the newcomer may stand back. Members probe a name only at the address that they
have accepted, so a node that has been probed owns its name for the rest of its run.

Until then, a push/pull that lists the name as alive at another address makes that address the `holder`. This node may
just have moved from there, so it asks for the name at that address. If nobody responds, the name is free at once. A
holder that has responded keeps the name until the members probe this node, so a stalled holder does not lose it.
"""

from collections.abc import Callable, Collection
from typing import Final

from onevalue.common.types import Address
from onevalue.gossip.swim.common import SwimShared
from onevalue.gossip.swim.events import NameHolderChanged
from onevalue.gossip.swim.members import is_addr, to_address
from onevalue.gossip.swim.states import MemberStates
from onevalue.gossip.wire.memberlist_messages import NodeState, NodeStatus

CHECK_INTERVAL_S: Final = 2.0  # the pause between two checks of the holder
_TIMER: Final = "name holder"

CheckName = Callable[[Address, str, Callable[[bool, float], None], float], None]
"""The type of `Swim.ping_by_stream`."""


class NameOwnership:
    """Tracks which other node, if any, has this node's name.

    Attributes:
        holder: the address of that node; None if this node may use its name.
    """

    def __init__(self, states: MemberStates, check_name: CheckName, common: SwimShared) -> None:
        self.holder: Address | None = None
        self._states = states
        self._check_name = check_name
        self._common = common
        self._is_accepted = False
        self._was_dialled_first = False
        self._is_checking = False
        self._has_holder_responded = False
        self._vacated: Address | None = None  # members list a node's old address until it has failed

    def probed(self) -> None:
        """Record that a member has probed this node by name."""
        self._is_accepted = True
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
            self._has_holder_responded |= is_there
            if is_there or (self._has_holder_responded and self._has_live_peers()):
                self._set_holder(address)
                self._common.timers.set(_TIMER, then + CHECK_INTERVAL_S, lambda due: self._check(address, due))
            else:
                self._vacate(address)

        self._check_name(address, self._states.local_name, checked, now)

    def _has_live_peers(self) -> bool:
        return any(map(self._states.is_live_peer, self._states.table.records()))

    def _vacate(self, address: Address) -> None:
        self._vacated = address
        self._is_checking = False
        self._has_holder_responded = False
        self._set_holder(None)

    def _set_holder(self, holder: Address | None) -> None:
        if holder != self.holder:
            self.holder = holder
            self._common.emit(NameHolderChanged(holder))
