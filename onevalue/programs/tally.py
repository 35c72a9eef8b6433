"""Counts of programs: those of one member, or their sum."""

from dataclasses import dataclass
from typing import Final

OVERDUE_AFTER_S: Final = 5.0


@dataclass(frozen=True, slots=True)
class Tally:
    """Program counts.

    Attributes:
        connected: the programs with an open stream. `have` of them have the value.
        overdue: the connected programs that have been behind for OVERDUE_AFTER_S, or whose scripts have failed.
        disconnected: the programs that recently closed their streams, and have not returned.
        slowest: the connected program that has been behind the longest, which is for `behind_s`.
        missing: the programs that lost their streams, and have not returned. `missing_have` of them have the value.
        unseen: a clause about one of the missing programs.
        gap: a clause that says why programs may be uncounted; "" if the member knows of no reason.
        unapplied: a clause about a `watch --exec` that has received the value, but has not applied it.
    """

    connected: int = 0
    have: int = 0
    overdue: int = 0
    disconnected: int = 0
    behind_s: float = 0.0
    slowest: str = ""
    missing: int = 0
    missing_have: int = 0
    unseen: str = ""
    gap: str = ""
    unapplied: str = ""

    def __add__(self, other: Tally) -> Tally:
        behind_s, slowest = max((self.behind_s, self.slowest), (other.behind_s, other.slowest))
        unseen = self.unseen or other.unseen
        if other.missing_lack and not self.missing_lack:
            unseen = other.unseen
        return Tally(
            connected=self.connected + other.connected,
            have=self.have + other.have,
            overdue=self.overdue + other.overdue,
            disconnected=self.disconnected + other.disconnected,
            behind_s=behind_s,
            slowest=slowest,
            missing=self.missing + other.missing,
            missing_have=self.missing_have + other.missing_have,
            unseen=unseen,
            gap=self.gap or other.gap,
            unapplied=self.unapplied or other.unapplied,
        )

    @property
    def total(self) -> int:
        return self.connected + self.missing

    @property
    def total_have(self) -> int:
        return self.have + self.missing_have

    @property
    def missing_lack(self) -> int:
        return self.missing - self.missing_have

    @property
    def is_settled(self) -> bool:
        """Whether there is no receipt to wait for."""
        return self.have + self.overdue >= self.connected

    @property
    def lag(self) -> str:
        decimals = 1 if self.behind_s < OVERDUE_AFTER_S else 0
        return f"{self.slowest or 'one'} is {self.behind_s:.{decimals}f} s behind"
