"""Look for a flag at the other URLs before a kill fails for lack of it, without I/O.

A node needs seconds to notice a partition. Until then it passes for fit, but lacks the flags that were just created.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from onevalue.client.node_choice.search import BETTER_WITHIN_S
from onevalue.client.plans import Attempt, Plan, Request, Wait
from onevalue.client.responses import Response, reading
from onevalue.common.errors import RemoteProtocolError
from onevalue.common.protocol.fitness import FITNESS_HEADER
from onevalue.store.state import State

HasFlag = Callable[[State], bool]


def read_elsewhere(
    first: Response, urls: Sequence[str], has_flag: HasFlag, timeout_s: float, seconds: Callable[[], float]
) -> Plan[Response | None]:
    """Read /v1/value at all these URLs at once. Return the first response of `first`'s cluster that has the flag."""
    known = reading(first)
    request = Request("GET", "/v1/value", headers={"If-None-Match": f'"{known.tag}"', FITNESS_HEADER: "true"})
    time_s = min(timeout_s, BETTER_WITHIN_S)
    end_s = seconds() + time_s
    attempts = [Attempt(url, request, time_s) for url in dict.fromkeys(urls)]
    while attempts:
        finished = yield Wait([*attempts], max(0.0, end_s - seconds()))
        if finished is None:
            break
        attempt, outcome = finished
        attempts.remove(attempt)
        if not isinstance(outcome, Response) or outcome.status != 200:
            continue
        try:
            state = reading(outcome).state
        except RemoteProtocolError:  # such as a login page
            continue
        if has_flag(state) and _may_know_better(outcome, first, is_ahead=state.generation > known.generation):
            return replace(outcome, url=attempt.url)
    return None


def _may_know_better(other: Response, first: Response, *, is_ahead: bool) -> bool:
    if first.fitness is None or other.fitness is None:  # a proxy removes the header
        return True
    if not first.fitness.is_replaceable_by(other.fitness):
        return False
    # A node that is behind and in the minority has probably only missed the flag's removal.
    return is_ahead or not other.fitness.should_yield_to(first.fitness)
