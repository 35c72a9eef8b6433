"""Serialize the count of programs, for GET /v1/fleet and the `hosts` event of /v1/live."""

from collections.abc import Sequence
from typing import Final

from onevalue.common.text.wording import and_more
from onevalue.health.hosts import Hosts
from onevalue.health.programs.count import SAMPLED, ProgramCount
from onevalue.programs.tally import Tally

LAG_SHOWN_MIN_S: Final = 0.5  # a shorter lag is normal


def serialize_programs(count: ProgramCount, hosts: Hosts) -> dict[str, object]:
    tally = count.total()
    gaps = count.gaps(hosts)
    return {
        "connected": tally.connected,
        "have": tally.have,
        "overdue": tally.overdue,
        "disconnected": tally.disconnected,
        "missing": tally.missing,
        "missing_have": tally.missing_have,
        "incomplete": gaps,
        "applications": [row._asdict() for row in count.applications()],
        "lacking": [program._asdict() for program in count.lacking()],
        "text": _text(tally, gaps),
    }


def _text(tally: Tally, gaps: Sequence[str]) -> str:
    """Return the summary; "" while no program is known, as in a cluster whose programs all read files."""
    if not (tally.total or tally.disconnected or tally.gap):
        return ""
    sampled = " sampled" if SAMPLED in gaps else ""
    clauses = [f"{tally.total_have} of {tally.total}{sampled} have the value"]
    if tally.behind_s >= LAG_SHOWN_MIN_S:
        clauses.append(tally.lag)
    if tally.missing and not tally.missing_lack:  # otherwise "1 of 1 have the value" seems to contradict this clause
        clauses.append(f"{tally.missing} of them may miss the next change: {_missing(tally)}")
    elif tally.missing:
        clauses.append(_missing(tally))
    if tally.disconnected:
        clauses.append(f"{tally.disconnected} recently disconnected")
    if tally.unapplied:
        clauses.append(tally.unapplied)
    if reasons := [gap for gap in gaps if gap != SAMPLED]:
        clauses.append(f"there may be more, because {' and '.join(reasons)}")
    return "; ".join(clauses)


def _missing(tally: Tally) -> str:
    if not tally.unseen:  # the response had no room for a name
        return f"{tally.missing} missing"
    return tally.unseen + and_more(tally.missing - 1, "; {} more yet to reconnect")
