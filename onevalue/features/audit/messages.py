"""JSON encoding of `POST /peer/audit`. Decoders ignore extra fields, and raise RemoteProtocolError for bad input."""

import json
from collections.abc import Sequence
from typing import Any, TypeGuard

from onevalue.common.errors import RemoteProtocolError
from onevalue.document.values import canonical
from onevalue.features.audit.records import LIMIT_MAX, Entry, Page, Query, Run
from onevalue.replication.feature_calls import RESPONSE_SIZE_MAX
from onevalue.replication.sync_messages import load_json

PATH = "/peer/audit"

_TEXT = (str,)
_OPTIONAL_TEXT = (str, type(None))
_INTEGER = (int,)
_TIME = (int, float)
_ENTRY = (_TIME, _TEXT, _INTEGER, _TEXT, _TEXT, _OPTIONAL_TEXT, _OPTIONAL_TEXT, _TEXT, _TEXT, _TEXT, _TEXT)
_RUN = (_TEXT, _TEXT, _INTEGER, _INTEGER, _TIME, _TIME)


def encode_query(query: Query, salt: str) -> bytes:
    """Encode a query.

    The signature of an encrypted request is visible. Without a random `salt`, an eavesdropper could guess the body, and
    replay the request on the HTTP port, where the response is not encrypted.
    """
    return json.dumps({**query._asdict(), "salt": salt}).encode()


def decode_query(body: bytes) -> Query:
    obj: Any = load_json(body, "an audit query")
    match obj:
        case {"path": list(path), "author": str(author), "limit": int(limit), "actions": bool(actions)}:
            period = [obj.get("since"), obj.get("until")]
            before = obj.get("before")
            after = obj.get("after")
            event = obj.get("event", "")
            if (
                _is_row(path, [_TEXT] * len(path))
                and _is_row(period, (_TIME, _TIME))
                and isinstance(event, str)
                and 1 <= limit <= LIMIT_MAX
                and (before is None or _is_row(before, (_TIME, _TEXT, _INTEGER)))
                and (after is None or _is_row(after, (_TEXT, _INTEGER)))
            ):
                since, until = period
                cursors: Any = before and (*before[:3],), after and (*after[:2],)
                return Query(tuple(path), author, since, until, limit, actions, *cursors)._replace(event=event)
    raise RemoteProtocolError("an audit query has a missing or invalid field")


def encode_page(host: str, page: Page | None) -> bytes:
    """Encode a host's response. None means that it refuses to share its log without a cluster key."""
    return canonical({"host": host, "page": None if page is None else page._asdict()})


def decode_page(host: str, body: bytes) -> Page | None:
    obj: Any = load_json(body, "an audit response", RESPONSE_SIZE_MAX)
    if not isinstance(obj, dict) or obj.get("host") != host:
        raise RemoteProtocolError("the audit response is not from the node that was called")
    match obj.get("page"):
        case None:
            return None
        case {
            "entries": list(entries),
            "more": bool(more),
            "runs": list(runs),
            "pruned_until": int(pruned_until) | float(pruned_until),
            "newest": dict(newest),
            "durable": bool(durable),
        } if (
            all(_is_row(row, _ENTRY) for row in entries)
            and all(_is_row(row, _RUN) for row in runs)
            and _is_row([*newest.values()], [_INTEGER] * len(newest))
            and (entries or not more)
        ):
            parsed = [Entry(*row[: len(_ENTRY)]) for row in entries]
            return Page(parsed, more, [Run(*row[: len(_RUN)]) for row in runs], pruned_until, newest, durable)
    raise RemoteProtocolError("the audit response has a missing or invalid field")


def _is_row(row: object, types: Sequence[tuple[type, ...]]) -> TypeGuard[list[Any]]:
    """Return whether `row` is a list that starts with values of these types, and whose integers SQLite can store."""
    return (
        isinstance(row, list)
        and len(row) >= len(types)
        and all(type(field) in allowed for field, allowed in zip(row, types, strict=False))
        and all(0 <= field < 2**63 for field in row if type(field) is int)
    )
