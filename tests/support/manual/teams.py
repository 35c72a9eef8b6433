"""The keys of three other teams, which the examples of the documentation must leave alone.

A reader may paste an example into a cluster that is in use. So the page runner writes these keys as soon as a page has
a node, and compares them after each block.
"""

import json
import os
import ssl
import time
from http import HTTPStatus
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path
from typing import Any

from tests.support.manual.blocks import PageError
from tests.support.web.whole_writes import on_purpose

TEAMS: dict[str, dict[str, Any]] = {
    "ads": {f"switch_{number}": number % 2 == 0 for number in range(150)},
    "billing": {f"limit_{number}": number for number in range(150)},
    "mobile": {f"label_{number}": f"text {number}" for number in range(100)},
}
KEY_COUNT = sum(len(keys) for keys in TEAMS.values())

TOKEN_FILES = ("production/onevalue-admin.token", "secrets/onevalue-admin.token", "/etc/onevalue-admin.token")
"""Where `onevalue init` puts the administrator's token in the pages and their setups."""

PATIENCE_S = 120.0
POLL_S = 0.2


class OtherTeams:
    """Writes and checks the teams' keys at the node on 127.0.0.1:8080, in the page's own network namespace."""

    def __init__(self) -> None:
        self.are_present = False

    def write(self) -> None:
        """Add the keys in one write, unless they are present or no node runs."""
        if self.are_present:
            return
        try:
            value = _request("GET", "/v1/value.json")
        except ConnectionError:
            return
        method = "PATCH" if isinstance(value, dict) else "PUT"
        _request(method, "/v1/value?force=true&author=other-teams", TEAMS)  # a page's schema may require its own keys
        self.are_present = True

    def check(self) -> None:
        """Raise PageError if any of the keys has been changed or removed."""
        if not self.are_present:
            return
        try:
            value = _request("GET", "/v1/value.json")
        except ConnectionError:  # the block has stopped the node
            self.forget()
            return
        damaged = _damaged_keys(value)
        if damaged:
            raise PageError(
                f"it changed or removed {len(damaged)} of the {KEY_COUNT} keys of other teams, such as {damaged[0]}."
                " Write keys instead. If the example is about whole values, mark it: see tests/support/manual/blocks.py"
            )

    def remove(self) -> None:
        """Leave a value without keys, for an example that is meant for such a cluster."""
        if self.are_present:
            _request("PUT", "/v1/value?force=true&author=other-teams", 42)
        self.forget()

    def forget(self) -> None:
        """Stop checking, because the node has ended."""
        self.are_present = False


def _damaged_keys(value: Any) -> list[str]:
    damaged = []
    for team, keys in TEAMS.items():
        found = value.get(team) if isinstance(value, dict) else None
        if not isinstance(found, dict):
            found = {}
        damaged += [f".{team}.{name}" for name, expected in keys.items() if found.get(name) != expected]
    return damaged


def _request(method: str, path: str, body: Any = None) -> Any:
    """Return the body of the response. Wait for a node that is still starting."""
    deadline = time.monotonic() + PATIENCE_S
    status, text = _send(method, path, body, {})
    headers = {}
    while status != HTTPStatus.OK:
        if status == HTTPStatus.UNAUTHORIZED and not headers:
            headers = {"Authorization": f"Bearer {_admin_token()}"}
        elif status == HTTPStatus.SERVICE_UNAVAILABLE and time.monotonic() < deadline:
            time.sleep(POLL_S)
        else:
            raise PageError(f"{method} {path}, for the keys of other teams, got {status} {text}")
        status, text = _send(method, path, body, headers)
    return json.loads(text)


def _send(method: str, path: str, body: Any, headers: dict[str, str]) -> tuple[int, str]:
    connection = _connection()
    try:
        connection.request(method, path, None if body is None else json.dumps(body), on_purpose(method, path, headers))
        response = connection.getresponse()
        return response.status, response.read().decode()
    finally:
        connection.close()


def _connection() -> HTTPConnection:
    """Connect to port 8080 of this host. If the page has given it TLS, use the name in its certificate."""
    scheme, _, address = os.environ.get("ONEVALUE_URL", "").split(",")[0].partition("://")
    if scheme == "https":
        context = ssl.create_default_context(cafile=os.environ.get("ONEVALUE_CA_FILE"))
        return HTTPSConnection(address, context=context, timeout=PATIENCE_S)
    return HTTPConnection("127.0.0.1", 8080, timeout=PATIENCE_S)


def _admin_token() -> str:
    path = next(path for path in map(Path, TOKEN_FILES) if path.exists())
    lines = [line for line in path.read_text("utf-8").splitlines() if line and not line.startswith("#")]
    return lines[0].removeprefix("write ").split()[0]
