"""The request that writes the value, and the JSON in it. All clients send the same."""

from collections.abc import Sequence
from urllib.parse import urlencode

from onevalue.client import failover
from onevalue.client.failover import Plan, Request
from onevalue.common.errors import RemoteProtocolError, UnfitValueError
from onevalue.common.limits import ACK_TIMEOUT_S
from onevalue.document.values import Value, canonical, parse_json


def write_request(  # noqa: PLR0913  # one for each thing that a write can say
    route: str,
    body: bytes,
    *,
    if_match: str | None = None,
    if_none_match: str | None = None,
    ack: int | str | None = None,
    ack_s: float = ACK_TIMEOUT_S,
    author: str | None = None,
    message: str | None = None,
    force: bool = False,
    for_s: float | None = None,
) -> Request:
    """Return the request for a write.

    Args:
        route: PUT, or PATCH if `body` is a merge patch; with a path if that is not /v1/value.
        body: JSON.
        if_match: tag of the only state that may be replaced, or * for any.
        if_none_match: tag of the only state that must not be replaced, or *.
        ack: how many members must have the value on their disks: a number or a word.
        ack_s: seconds to wait for them.
        author: who writes.
        message: why.
        force: write the value even if the schema of the node refuses it.
        for_s: seconds after which the change goes back by itself; None if it stays.
    """
    conditions = {"If-Match": if_match, "If-None-Match": if_none_match}
    headers = {name: tag if tag == "*" else f'"{tag}"' for name, tag in conditions.items() if tag is not None}
    asked = {} if ack is None else {"ack": ack, "timeout": ack_s}
    asked |= {name: text for name, text in (("author", author), ("message", message)) if text}
    asked |= {"force": "true"} if force else {}
    asked |= {} if for_s is None else {"for": f"{for_s:.15g}"}
    method, _, path = route.partition(" ")
    path = f"{path or '/v1/value'}?{urlencode(asked)}".removesuffix("?")
    return Request(method, path, body, {"Content-Type": "application/json", **headers}, has_ttl=for_s is not None)


def plan_write(
    urls: Sequence[str],
    method: str,
    value: Value,
    if_match: str | None,
    ack: int | str | None,
    timeout_s: float | None,
    author: str | None,
    message: str | None,
) -> tuple[Plan, Request, float]:
    """Return the failover plan and request for a client's `set` or `patch`, and the extra seconds that `ack` needs."""
    ack_s = timeout_s or ACK_TIMEOUT_S
    body = text_of(value)
    request = write_request(method, body, if_match=if_match, ack=ack, ack_s=ack_s, author=author, message=message)
    proposed = failover.proposed_state(if_match, value) if method == "PUT" else None
    return failover.write(urls, proposed, confirmed=wants_others(ack)), request, 0.0 if ack is None else ack_s


def wants_others(ack: int | str | None) -> bool:
    """Return whether other members than the one that writes must have the value on their disks."""
    return ack not in {None, 1, "1"}


def text_of(value: Value) -> bytes:
    """Return the JSON text of a value. Raise UnfitValueError if a node would give back another value."""
    try:
        text = canonical(value)
        same = parse_json(text) == value
    except (ValueError, TypeError, RecursionError, RemoteProtocolError) as error:
        raise UnfitValueError(f"the value is no JSON, nothing was sent: {error}") from None
    if not same:  # JSON makes lists of tuples, and strings of keys that are numbers
        raise UnfitValueError("the value would come back as another, nothing was sent: write lists, and names as texts")
    return text
