"""How all hosts are, at a node that has no `GET /v1/fleet` yet: who is down, and what is wrong with the node itself.

This file can go when clusters are no longer upgraded from versions before 0.2.0.post20261224, which lack the route.
"""

from collections.abc import Iterator

from onevalue.client.nodes import Nodes
from onevalue.client.responses import Document, document_of
from onevalue.common.errors import RemoteProtocolError

SPREAD_TIME_S = 0.1
"""Seconds in which a write of the same moment on another host reaches the node."""


def older_fleet(nodes: Nodes) -> Document:
    """Return what `/v1/fleet` would answer, as far as the node knows. Raise as `fleet.fleet_of`."""
    status = document_of(nodes.read("/v1/status"))
    try:
        hosts = [
            {"name": each["name"], "condition": "down" if each["status"] == "failed" else "up"}
            for each in document_of(nodes.read("/v1/members"))["members"]
            if "http" in each["tags"] and each["status"] != "left"
        ]
        down = [each["name"] for each in hosts if each["condition"] == "down"]
        problems = [_problem(text, here=True) for text in _own(status)] + [_problem(f"{name} is down") for name in down]
    except (KeyError, TypeError):
        raise RemoteProtocolError("the answer is no list of members") from None
    up = len(hosts) - len(down)
    return {
        "expected": len(hosts),
        "asked": up,
        "have": 1 if up == 1 else None,
        "members": hosts,
        "health": {"level": "bad" if problems else "good", "troubles": problems},
        "state": _newest(nodes),
    }


def _own(status: Document) -> Iterator[str]:
    """Yield what is wrong with the node."""
    if not status.get("ready"):
        yield f"this host takes no writes: {status.get('not_ready') or 'it is learning the value, or stopping'}"
    for name, what in (("journal", "disk takes no writes"), ("value_file", "value file is old")):
        if why := (status.get(name) or {}).get("trouble"):
            yield f"the {what}: {why}"


def _problem(text: str, *, here: bool = False) -> Document:
    return {"text": text, "mend": "", "here": here, "waits": False}


def _newest(nodes: Nodes) -> Document:
    """Return the state of the node after a moment."""
    now = nodes.whole()
    later = nodes.read(f"/v1/value?wait={SPREAD_TIME_S}", SPREAD_TIME_S, now.tag)
    return now.document if later.status == 304 else document_of(later)
