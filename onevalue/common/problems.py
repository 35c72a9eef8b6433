"""The `Problem` record, which any component can add to the health report."""

from typing import NamedTuple

NAMED_MAX = 3  # The maximum number of hosts that a message lists by name. Any further hosts are only counted.


class Problem(NamedTuple):
    """A problem that `onevalue status`, the page and the metrics show.

    Attributes:
        remedy: what to do. Empty if the problem resolves itself, or if `text` already says what to do.
    """

    text: str
    remedy: str = ""
    here: bool = False
    waits: bool = False
