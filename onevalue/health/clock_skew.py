"""Detect when this host's wall clock disagrees with the clock readings in its peers' sync messages.

Each host checks only its own clock, by comparing it with the clocks of the peers that the host last synced with. The
majority decides. The result spreads like any other health problem, so this works for fleets of any size. With two
hosts, both report the difference.
"""

from collections.abc import Callable, Collection, Iterator

from onevalue.common.monitoring.problems import Problem
from onevalue.common.text.durations import time_left

SKEW_MAX_S = 300.0  # the largest difference between wall clocks that is not reported
SAMPLES_MAX = 5  # maximum number of peers whose last clock reading is kept


class ClockSkew:
    """Checks this host's wall clock. `seconds` is a monotonic clock, and `hosts` returns the hosts that are up."""

    def __init__(
        self,
        name: str,
        seconds: Callable[[], float],
        wall_clock: Callable[[], float],
        hosts: Callable[[], Collection[str]],
    ) -> None:
        self._name = name
        self._seconds = seconds
        self._wall_clock = wall_clock
        self._hosts = hosts
        # Relative to the monotonic clock, so that a jump or a correction of this host's wall clock shows at once.
        self._epochs: dict[str, float] = {}

    def sample(self, peer: str, clock: float) -> None:
        """Record what a peer's wall clock shows now."""
        self._epochs.pop(peer, None)
        self._epochs = dict([*self._epochs.items(), (peer, clock - self._seconds())][-SAMPLES_MAX:])

    def peers_time(self) -> float:
        """Return the time that most of the peers' clocks have not passed; without any samples, this host's."""
        epochs = sorted(self._epochs.values())
        return epochs[len(epochs) // 2] + self._seconds() if epochs else self._wall_clock()

    def problems(self) -> Iterator[Problem]:
        """Yield a problem if this host's clock differs by more than SKEW_MAX_S from the clocks of most peers."""
        own = self._wall_clock() - self._seconds()
        skews = {peer: own - epoch for peer, epoch in self._epochs.items() if abs(own - epoch) > SKEW_MAX_S}
        if not skews:
            return
        others = set(self._hosts()) - {self._name}
        peers = sorted(skews.keys() & others, key=lambda peer: (skews[peer], peer))
        if 2 * len(peers) > min(len(others), SAMPLES_MAX):
            median = peers[len(peers) // 2]
            amount = time_left(abs(skews[median]))  # which rounds, so that a wrong time zone gives whole hours
            direction = "ahead of" if skews[median] > 0 else "behind"
            reference = f"that of {median}" if len(others) == 1 else "the other nodes"
            remedy = "synchronize the clocks (NTP): they decide which of two concurrent writes wins"
            yield Problem(f"the clock of {self._name} is {amount} {direction} {reference}", remedy, here=True)
