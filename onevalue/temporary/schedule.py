"""Who takes a change back, and when.

The host that took the change does so at the deadline. If it is gone, the first of the others by name does 10 s later,
then the next one. After a cut, each side does it, and the two agree.
"""

from collections.abc import Iterable, Sequence

from onevalue.store.causal import Temporary

GRACE_S = 10.0
"""Time that each host has before the next one does its work."""


class Schedule:
    """What one node has to take back.

    Args:
        name: name of the node.
    """

    def __init__(self, name: str) -> None:
        self._name = name
        self._due: dict[Temporary, float] = {}

    def hold(self, temporary: Iterable[Temporary], clock: float, now: float) -> None:
        """Take the changes that are there.

        The deadline counts by the clock of this host when it first hears of a change. A wrong clock may bring that
        forward, but never lets a change last longer than it was to last from now on.

        Args:
            temporary: the changes.
            clock: seconds since 1970, by the clock of this host.
            now: seconds of a clock that never jumps.
        """
        self._due = {
            each: self._due[each] if each in self._due else now + min(max(0.0, each.until - clock), each.for_s)
            for each in temporary
        }

    def next_turn(self, hosts: Sequence[str]) -> float | None:
        """Return when this node has something to do; None if there is nothing. `hosts` are present, sorted by name."""
        return min((self._turn(each, hosts) for each in self._due), default=None)

    def take_due(self, hosts: Sequence[str], now: float) -> Sequence[Temporary]:
        """Return what to take back now, all of one write. If it is still there after GRACE_S, it is due again."""
        due = sorted(each for each in self._due if self._turn(each, hosts) <= now)
        together = [each for each in due if each[-2:] == due[0][-2:]]
        for each in together:
            self._due[each] += GRACE_S * (1 + (now - self._turn(each, hosts)) // GRACE_S)
        return together

    def _turn(self, change: Temporary, hosts: Sequence[str]) -> float:
        if change.host == self._name:
            return self._due[change]
        others = [name for name in hosts if name != change.host]
        place = others.index(self._name) if self._name in others else len(others)
        return self._due[change] + GRACE_S * (1 + place)
