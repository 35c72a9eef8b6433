"""Carry a stranded write to the nodes that its own node has not reached, without I/O.

A write asks for this with `write_request(reach=...)`. If it does not spread that far by itself, its response has a
signed state (replication/hand_offs.py). No caller ever sees that state. The field `hand_off` takes its place:

    {"reached": ["n2"], "missed": {"https://n3:8080": "timed out"}}
"""

import json
import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from onevalue.client.plans import TIMED_OUT, Outcome, Plan, Request, exchange, exchange_with_each
from onevalue.client.responses import Document, Response, problem_of
from onevalue.client.writes.failover import Write, reason_of
from onevalue.common.protocol.hand_offs import HAND_OFF_HEADER, HAND_OFF_PATH, SIGNED_STATE, SPREAD_TIME_S
from onevalue.document.values import canonical

HAND_OFF_TIME_MAX_S = 3.0

SKIPPED_EXTRA_TIME_S = 1.1
"""How much longer than the other nodes a URL may take if it was silent just before the write. It is probably frozen."""

LOOKUP_TIME_MIN_S = 0.5  # for `_find_replicated`, if a silent URL has used up that time
REPORT = "hand_off"


def prepared(write: Write, urls: Sequence[str]) -> Write:
    """Give the node time to see whether the write spreads. With only one URL, there is nobody to hand it to."""
    request = write.request
    if HAND_OFF_HEADER not in request.headers:
        return write
    if len(set(urls)) > 1:
        return replace(write, more_s=write.more_s + SPREAD_TIME_S)
    headers = {name: text for name, text in request.headers.items() if name != HAND_OFF_HEADER}
    return replace(write, request=replace(request, headers=headers))


def complete(
    write: Write,
    response: Response,
    urls: Sequence[str],
    skipped_urls: Sequence[str],
    timeout_s: float,
    seconds: Callable[[], float],
) -> Plan[Response]:
    """Hand the write to the other URLs, if its response offers that. Return the response for the caller."""
    if SIGNED_STATE.encode() not in response.body:  # saves parsing a large document twice
        return response
    written = dict(problem_of(response))
    signed_state = written.pop(SIGNED_STATE, None)
    if not isinstance(signed_state, str):
        return response
    others = [url for url in urls if url != response.url]
    end_s = seconds() + min(timeout_s, HAND_OFF_TIME_MAX_S)
    request = Request("POST", HAND_OFF_PATH, canonical({SIGNED_STATE: signed_state}))
    outcomes = yield from _post_to_each(others, skipped_urls, request, end_s, seconds)
    receipts = _receipts_in(outcomes)
    stored_at = [receipt["node"] for receipt in receipts.values() if receipt.get("is_stored") is True]
    receipts |= yield from _find_replicated(written, outcomes, end_s - seconds(), seconds)
    written[REPORT] = {
        "reached": sorted({receipt["node"] for receipt in receipts.values()} - {written.get("node")}),
        "missed": {url: reason_of(outcome) for url, outcome in outcomes.items() if url not in receipts},
    }
    if not written.pop("awaits_acks", False):
        return _with_document(response, 200, written)
    request = replace(request, body=canonical({SIGNED_STATE: signed_state, "stored_at": stored_at}))
    count = yield from exchange(response.url, request, timeout_s + write.more_s)
    return _with_acks(response, written, count)


def reached_nodes(document: Document) -> Sequence[str]:
    """Return the other nodes that have a write according to its hand-off. `document` is the write's response."""
    names: Sequence[str] = document.get(REPORT, {}).get("reached", ())
    return names


def has_timed_out(document: Document) -> bool:
    """Return whether a write's hand-off has waited in vain for some URL."""
    return TIMED_OUT in document.get(REPORT, {}).get("missed", {}).values()


def missed_urls(response: Response) -> Mapping[str, str]:
    """Return the reason for each URL that has missed the hand-off of a write."""
    if f'"{REPORT}"'.encode() not in response.body:
        return {}
    missed: Mapping[str, str] = problem_of(response).get(REPORT, {}).get("missed", {})
    return missed


def _post_to_each(
    urls: Sequence[str], skipped_urls: Sequence[str], request: Request, end_s: float, seconds: Callable[[], float]
) -> Plan[dict[str, Outcome]]:
    def time_left_s(finished: Mapping[str, Outcome]) -> float:
        """A write that no other node has confirmed is worth the whole wait."""
        if _receipts_in(finished) and all(url in finished or url in skipped_urls for url in urls):
            return SKIPPED_EXTRA_TIME_S
        return math.inf

    return exchange_with_each(urls, request, end_s - seconds(), seconds, time_left_s)


def _receipts_in(outcomes: Mapping[str, Outcome]) -> dict[str, Document]:
    """Return the successful responses that name a node. Another server may respond with 200 too."""
    receipts = {}
    for url, outcome in outcomes.items():
        if isinstance(outcome, Response) and outcome.status == 200:
            document = problem_of(outcome)
            if isinstance(document.get("node"), str):
                receipts[url] = document
    return receipts


def _find_replicated(
    written: Document, outcomes: Mapping[str, Outcome], time_s: float, seconds: Callable[[], float]
) -> Plan[dict[str, Document]]:
    """Find the nodes that have the write from their peers, although they or their proxy refused the hand-off."""
    refusing = [url for url, outcome in outcomes.items() if isinstance(outcome, Response) and outcome.status != 200]
    if not refusing or "write_id" not in written:
        return {}
    read = Request("GET", f"/v1/value?after_write={written['write_id']}")
    return _receipts_in((yield from exchange_with_each(refusing, read, max(time_s, LOOKUP_TIME_MIN_S), seconds)))


def _with_acks(response: Response, written: dict[str, Any], count: Outcome) -> Response:
    """Return the response that the write's node would have given, had it counted the acknowledgements at once."""
    fields = problem_of(count) if isinstance(count, Response) else {}
    if "acks" in fields and "written" not in fields:
        return _with_document(response, 200, {**written, **fields})
    report = {REPORT: written.pop(REPORT)}
    if isinstance(count, Response) and "written" in fields:
        return _with_document(response, count.status, {**fields, **report})
    detail = f"the write is committed, but it is unknown how many nodes have it on disk: {reason_of(count)}"
    return _with_document(response, 504, {"detail": detail, "written": written, **report})


def _with_document(response: Response, status: int, document: Document) -> Response:
    return replace(response, status=status, body=json.dumps(document).encode())
