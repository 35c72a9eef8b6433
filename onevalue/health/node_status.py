"""What each node answers to the query `onevalue`: the state that it holds, and how it and its programs are.

To the query PROBLEM_QUERY_NAME the same answer comes only from nodes where something is wrong, or that hold another
state than the one whose tag the query has. So thousands of nodes can be asked.
"""

import json
from dataclasses import dataclass
from math import inf

from onevalue.document.values import Value, canonical
from onevalue.store.reports import Report, report_from_json
from onevalue.store.state import State, shortened

PROBLEM_QUERY_NAME = "onevalue-trouble"
"""Name of the query that only nodes with trouble answer."""

ANSWER_SIZE_MAX = 768
"""Largest answer, in bytes. With its envelope the answer must fit a packet, also when it is relayed."""

PROBLEM_SIZE_MAX = 120
"""Bytes of a reason that an answer has room for."""


@dataclass(frozen=True, slots=True)
class HostStatus:
    """What a node says of itself.

    Attributes:
        tag: of the state that it holds.
        report: what a program on its host has said last; None if none has.
        problem: why its disk takes no writes; "" if it does, or if the node does not say.
        warning: what else is wrong on its host, in words that name the host; "" if nothing is.
        held_s: for how long it has had the state; None if it does not say.
        knows_stages: False for early versions.
        rollout: the id of the rollout whose new value this host serves, or that has failed here; "" if there is none.
        works: whether a program there works with that rollout; None if none has reported.
    """

    tag: str
    report: Report | None = None
    problem: str = ""
    warning: str = ""
    held_s: float | None = None
    knows_stages: bool = True
    rollout: str = ""
    works: bool | None = None


def encode_host_status(
    state: State,
    *,
    learning: bool,
    held_s: float,
    report: Report | None = None,
    problem: str | None = None,
    warning: str = "",
    rollout: str = "",
    works: bool | None = None,
) -> bytes:
    """Return the answer of this node, as JSON of at most ANSWER_SIZE_MAX bytes.

    A value or an origin that is too long is left out. The tag is always there, so that answers can be compared.
    `applied` is what a program on this host has reported last, and null if none has. Nodes that do not know stages
    answer without it.
    """
    answer: dict[str, Value] = {
        "applied": None if report is None else report.to_json(),
        "generation": state.generation,
        "held_s": round(max(0.0, held_s), 4),
        "learning": learning,
        "tag": state.tag,
    }
    if rollout:
        answer |= {"rollout": rollout, "works": works}
    for name, text in (("trouble", problem), ("worry", warning)):
        if text:
            answer[name] = shortened(text, PROBLEM_SIZE_MAX)
    parts: list[dict[str, Value]] = [{"origin": state.origin, "time": state.time}]
    if len(state.text) <= ANSWER_SIZE_MAX:
        parts.append({"value": state.whole})
    for more in parts:
        if len(canonical({**answer, **more})) <= ANSWER_SIZE_MAX:
            answer |= more
    return canonical(answer)


def decode_host_status(payload: bytes | str) -> HostStatus | None:
    """Read the answer of a member. Return None if it is not from a node of this program: anybody may answer."""
    try:
        told = json.loads(payload)
    except (ValueError, RecursionError):
        return None
    if not isinstance(told, dict) or not isinstance(tag := told.get("tag"), str):
        return None
    held_s = told.get("held_s")
    if isinstance(held_s, bool) or not isinstance(held_s, int | float) or not 0 <= held_s < inf:
        held_s = None
    return HostStatus(
        tag,
        report_from_json(told.get("applied")),
        _text(told.get("trouble")),
        _text(told.get("worry")),
        held_s,
        "applied" in told,
        _text(told.get("rollout")),
        works if isinstance(works := told.get("works"), bool) else None,
    )


def _text(obj: object) -> str:
    return shortened(obj, PROBLEM_SIZE_MAX) if isinstance(obj, str) else ""
