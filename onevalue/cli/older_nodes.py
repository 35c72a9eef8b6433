"""Build a health report from a node's status and member list, if the node is too old for `GET /v1/fleet`.

Remove this module once upgrades from versions before 0.2.0.post20261224, which lack the route, are unsupported.
"""

from collections.abc import Iterator

from onevalue.client.nodes import Nodes
from onevalue.client.responses import Document, document_of
from onevalue.common.errors import RemoteProtocolError

SPREAD_TIME_S = 0.1
"""Time for a concurrent write on another host to reach the node."""


def older_fleet(nodes: Nodes) -> Document:
    """Approximate the response of `/v1/fleet`. Raises the same errors as `fleet.fleet_of`."""
    status = document_of(nodes.read("/v1/status"))
    try:
        hosts = [
            {"name": each["name"], "condition": "down" if each["status"] == "failed" else "up"}
            for each in document_of(nodes.read("/v1/members"))["members"]
            if "http" in each["tags"] and each["status"] != "left"
        ]
        down = [each["name"] for each in hosts if each["condition"] == "down"]
        problems = [_problem(text, here=True) for text in _local_problems(status)] + [
            _problem(f"{name} is down") for name in down
        ]
    except (KeyError, TypeError):
        raise RemoteProtocolError("invalid response: expected a list of members") from None
    up = len(hosts) - len(down)
    return {
        "expected": len(hosts),
        "asked": up,
        "have": 1 if up == 1 else None,
        "members": hosts,
        "health": {"level": "bad" if problems else "good", "troubles": problems},
        "state": _newest(nodes),
    }


def _local_problems(status: Document) -> Iterator[str]:
    """Yield the node's own problems."""
    if not status.get("ready"):
        yield f"this host rejects writes: {status.get('not_ready') or 'it is starting or stopping'}"
    for name, what in (("journal", "disk is not writable"), ("value_file", "value file is stale")):
        if why := (status.get(name) or {}).get("trouble"):
            yield f"the {what}: {why}"


def _problem(text: str, *, here: bool = False) -> Document:
    return {"text": text, "mend": "", "here": here, "waits": False}


def _newest(nodes: Nodes) -> Document:
    """Return the node's state, after waiting briefly for a concurrent write."""
    now = nodes.whole()
    later = nodes.read(f"/v1/value?wait={SPREAD_TIME_S}", SPREAD_TIME_S, now.tag)
    return now.document if later.status == 304 else document_of(later)
