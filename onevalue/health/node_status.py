"""The response to the `onevalue` query: a node's state, its health, and the health of programs on its host.

The query PROBLEM_QUERY_NAME gets the same response, but only from nodes that have a problem or whose tag differs from
the query's. That scales to thousands of nodes.
"""

import json
from collections.abc import Mapping
from dataclasses import astuple, dataclass, field
from math import inf

from onevalue.common.escaping import escape_controls
from onevalue.document.values import Value, canonical
from onevalue.health.programs import Tally
from onevalue.store.reports import Report, report_from_json
from onevalue.store.state import State, shortened

PROBLEM_QUERY_NAME = "onevalue-trouble"

RESPONSE_SIZE_MAX = 768
"""The maximum size of a status response, in bytes. With its envelope, it must fit in one packet even when relayed."""

PROBLEM_SIZE_MAX = 120


@dataclass(frozen=True, slots=True)
class HostStatus:
    """A node's report about itself.

    Attributes:
        problem: why the node cannot write to disk; "" if it reports no disk problem.
        warning: any other problem, worded to name the host; "" if there is none.
        held_s: how long the node has had its state; None if not reported.
        rollout: the id of the rollout whose new value this host serves, or that has failed here; "" if there is none.
        works: whether a program on the host applied the rollout's value successfully; None if no program has reported.
        digests: digests of configuration that should be the same on all hosts, by name.
    """

    tag: str
    report: Report | None = None
    problem: str = ""
    warning: str = ""
    held_s: float | None = None
    rollout: str = ""
    works: bool | None = None
    digests: Mapping[str, str] = field(default_factory=dict)
    programs: Tally = field(default_factory=Tally)


def encode_host_status(  # noqa: PLR0913  # the fields of the response
    state: State,
    *,
    learning: bool,
    held_s: float,
    report: Report | None = None,
    problem: str | None = None,
    warning: str = "",
    rollout: str = "",
    works: bool | None = None,
    digests: Mapping[str, str] | None = None,
    programs: Tally | None = None,
) -> bytes:
    """Return this node's status as JSON of at most RESPONSE_SIZE_MAX bytes.

    A value or origin that does not fit is omitted. The tag is always present, so that responses can be compared.
    `applied` is the last report of a local program, or null.
    """
    response: dict[str, Value] = {
        "applied": None if report is None else report.to_json(),
        "generation": state.generation,
        "held_s": round(max(0.0, held_s), 4),
        "learning": learning,
        "tag": state.tag,
    }
    if rollout:
        response |= {"rollout": rollout, "works": works}
    if digests:
        response["digests"] = dict(digests)
    for name, text in (("trouble", problem), ("worry", warning)):
        if text:
            response[name] = shortened(text, PROBLEM_SIZE_MAX)
    extras: list[dict[str, Value]] = []
    if programs is not None and programs != Tally():
        *counts, behind_s, slowest = astuple(programs)
        extras += [{"programs": [*counts, round(1000 * behind_s)]}, {"slowest": slowest}]
    extras.append({"origin": state.origin, "time": state.time})
    if len(state.text) <= RESPONSE_SIZE_MAX:
        extras.append({"value": state.whole})
    for more in extras:
        if len(canonical({**response, **more})) <= RESPONSE_SIZE_MAX:
            response |= more
    return canonical(response)


def decode_host_status(payload: bytes | str) -> HostStatus | None:
    """Parse a member's response. Return None if it is malformed, since any Serf member can respond."""
    try:
        obj = json.loads(payload)
    except (ValueError, RecursionError):
        return None
    if not isinstance(obj, dict) or not isinstance(tag := obj.get("tag"), str):
        return None
    held_s, digests = obj.get("held_s"), obj.get("digests")
    if isinstance(held_s, bool) or not isinstance(held_s, int | float) or not 0 <= held_s < inf:
        held_s = None
    return HostStatus(
        tag,
        report_from_json(obj.get("applied")),
        _short_string(obj.get("trouble")),
        _short_string(obj.get("worry")),
        held_s,
        _short_string(obj.get("rollout")),
        works if isinstance(works := obj.get("works"), bool) else None,
        {name: _short_string(each) for name, each in digests.items()} if isinstance(digests, dict) else {},
        _tally(obj.get("programs"), escape_controls(_short_string(obj.get("slowest")))),
    )


def _tally(counts: object, slowest: str) -> Tally:
    if not isinstance(counts, list) or [type(n) is int and 0 <= n < 2**53 for n in counts[:5]] != [True] * 5:
        return Tally()
    return Tally(counts[0], counts[1], counts[2], counts[3], counts[4] / 1000, slowest)


def _short_string(obj: object) -> str:
    return shortened(obj, PROBLEM_SIZE_MAX) if isinstance(obj, str) else ""
