"""The `Problem` record, which any component can add to the health report."""

from typing import NamedTuple

NAMED_MAX = 3  # The maximum number of hosts that a message lists by name. Any further hosts are only counted.


class Problem(NamedTuple):
    """A problem that `onevalue status`, the web UI and the metrics show.

    Attributes:
        remedy: what to do. Empty if the problem resolves itself, or if `text` already says what to do.
        is_guess: whether it may be a false alarm, which must page nobody. It needs a metric of its own.
    """

    text: str
    remedy: str = ""
    here: bool = False
    waits: bool = False
    is_guess: bool = False


class SharedProblem(Problem):
    """A problem that each member finds in the data that they share, so that none reports it to the others."""

    __slots__ = ()
