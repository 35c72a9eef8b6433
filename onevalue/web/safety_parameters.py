"""The parameters that make a request safer. The router refuses each one that a route does not declare.

A client that sends one relies on it. Ignoring it would pass an old document off as current, or write more than the
client has meant. Other unknown parameters are ignored, because they may only be there to bypass a cache.
"""

from collections.abc import Collection, Mapping
from typing import Final

from twisted.web.iweb import IRequest

from onevalue.web.responses import ProblemError

_ONE_KEY = 'To write one key, send PATCH /v1/value with a body such as {"checkout": false}'
_TTL = "For a temporary override, send PATCH /v1/value?for=SECONDS"

FRESHNESS: Final[Mapping[str, str]] = {
    **dict.fromkeys(("max_stale", "consistent", "min_generation", "after_write", "wait"), "Use GET /v1/value"),
    **dict.fromkeys(("majority", "writable"), "Use GET /readyz"),
}
"""The parameters that ask for a current node, each with its remedy."""

_OF_ANY_ROUTE: Final[Mapping[str, str]] = {
    **FRESHNESS,
    **dict.fromkeys(("dry_run", "dry-run", "dryRun", "dryrun"), "To try a write, send it to /v1/value/dry-run"),
    "ack": "Use PATCH /v1/value",
    "if_key": "Use PATCH /v1/value",
    "for": _TTL,
    "ttl": _TTL,
}
_OF_WRITES: Final[Mapping[str, str]] = {
    **_OF_ANY_ROUTE,
    "path": _ONE_KEY,
    "pointer": _ONE_KEY,
    **dict.fromkeys(("id", "tag"), "If the route has such a field, put it into the body"),
}
_CONDITIONS: Final = ("If-Match", "If-None-Match")


def refuse_undeclared(request: IRequest, declared: Collection[str], *, is_write: bool) -> None:
    """Raise ProblemError (400) for a safety parameter that the route would ignore."""
    if request.args:
        refuse_any_of(_OF_WRITES if is_write else _OF_ANY_ROUTE, request, but=declared)
    if not is_write:
        return
    for name in _CONDITIONS:
        given = request.getHeader(name.encode())
        always_holds = name == "If-Match" and given == b"*"
        if given is not None and name not in declared and not always_holds:
            raise ProblemError(400, f"this route does not take {name}, so nothing was written")


def refuse_any_of(remedies: Mapping[str, str], request: IRequest, but: Collection[str] = ()) -> None:
    for name, remedy in remedies.items():
        if name.encode() in request.args and name not in but:
            raise ProblemError(400, f"this route does not take {name}=, so the request had no effect. {remedy}")
