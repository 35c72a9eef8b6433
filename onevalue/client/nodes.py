"""The client for plain Python, which the command `onevalue` uses too: `Nodes` asks one node after the other.

    import onevalue

    onevalue.get().value
    onevalue.Nodes(["10.0.0.1", "10.0.0.2"], token="...").set(43)

It loads no Twisted.
"""

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field, replace
from functools import lru_cache
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from onevalue.client import failover
from onevalue.client import http as wire
from onevalue.client.event_stream import SILENCE_MAX_S
from onevalue.client.failover import Outcome, Plan, Request
from onevalue.client.responses import HostIdentity, Reading, Response, reading
from onevalue.client.write_request import plan_write
from onevalue.common.option_text import bare, items
from onevalue.document.values import Value, canonical
from onevalue.store.state import State

if TYPE_CHECKING:
    from onevalue.client.in_memory import Watched

DEFAULT_PORT = 8080
DEFAULT_URL = f"http://127.0.0.1:{DEFAULT_PORT}"

_ROUTE = re.compile(r"/v1(?:/.*)?$")  # people copy the URL of the value

TIMEOUT_S = 10.0
"""Default of `timeout_s`."""

TOKEN_LENGTH_MAX = 1024
"""Longest token, in characters."""


@dataclass
class Nodes:
    """Some nodes of a cluster. The one that answered last is asked first, and the next one if that fails.

    Attributes:
        urls: at least one: HOST, HOST:PORT, `http://host:port` or `https://host:port`.
        token: your token; None to send none.
        timeout_s: seconds that each node has for its answer. Time that a request asks for (`ack`) comes on top.
        ca_file: PEM file of the only authorities to trust with https; None for those that the system trusts.
        place: the host whose value the program reads.
    """

    urls: Sequence[str] = (DEFAULT_URL,)
    token: str | None = field(default=None, repr=False)
    timeout_s: float = TIMEOUT_S
    ca_file: str | None = None
    place: HostIdentity = field(default_factory=HostIdentity, repr=False, compare=False)

    def __post_init__(self) -> None:
        """Raise ValueError if there is no URL, or an invalid one, or an invalid token."""
        if isinstance(self.urls, str) or not self.urls:
            raise ValueError("urls are a list of at least one node")
        self.urls = [url_of(each) for each in self.urls]
        self.token = None if self.token is None else _token_alone(self.token)
        if self.token is not None and not _is_token(self.token):
            raise ValueError(f"a token has at most {TOKEN_LENGTH_MAX} printable ASCII characters")

    def get(self) -> Reading:
        """Read the state: `get().value` is the value, and `get().tag` its tag for `if_match`.

        During a rollout, the value is the one for this host, and nothing can be written with its tag.

        Raises:
            UnreachableError: no node answered.
            RefusedError: a node refused.
            RemoteProtocolError: the answer of a node is invalid.
        """
        return self.place.read(self.whole())

    def whole(self) -> Reading:
        """Read the state as all nodes hold it, with the rollout in it if one is under way. Raise as `get`."""
        return reading(self.read("/v1/value"))

    def set(
        self,
        value: Value,
        *,
        if_match: str | None = None,
        ack: int | str | None = None,
        timeout_s: float | None = None,
        author: str | None = None,
        message: str | None = None,
    ) -> Reading:
        """Write the value, and return the new state when that is on a node's disk.

        Args:
            value: any JSON value.
            if_match: write only if the present state has this tag.
            ack: wait until this many members have the value on their disks: a number, "majority" or "all". The node
                that writes counts.
            timeout_s: seconds to wait for those members; None for 5.
            author: who or what writes, of at most 64 bytes. The comment of the token counts instead, if it has one.
            message: why, of at most 200 bytes.

        Raises:
            ConditionFailedError: the present state has another tag. Nothing was written.
            OvertakenError: written, but another write at the same moment won.
            UnconfirmedError: written, but too few members confirmed the write in time.
            OutcomeOpenError: the node may have written or not.
            UnreachableError: no node took the write. Nothing was written.
            RefusedError: a node refused. Nothing was written.
            RemoteProtocolError: the answer of a node is invalid. The node may have written.
            UnfitValueError: the value is no JSON, such as NaN, or a dict whose keys are no strings. Nothing was sent.
        """
        plan = plan_write(self.urls, "PUT", value, if_match, ack, timeout_s, author, message)
        return reading(self._carry_out(*plan)[1])

    def patch(
        self,
        changes: Mapping[str, Value],
        *,
        if_match: str | None = None,
        ack: int | str | None = None,
        timeout_s: float | None = None,
        author: str | None = None,
        message: str | None = None,
    ) -> Reading:
        """Change some members of a value that is an object, keep the others, and return the new state.

        Example: `{"flags": {"pay": False, "old": None}}` changes one flag and removes another (RFC 7396).

        Args and errors are those of `set`. RefusedError also means that the value is no object.
        """
        plan = plan_write(self.urls, "PATCH", dict(changes), if_match, ack, timeout_s, author, message)
        return reading(self._carry_out(*plan)[1])

    def watch(self, default: Value = None) -> "Watched":
        """Return the value in memory, which a thread keeps up to date from the first use on.

        `default` is the value for as long as no node has ever answered. Without it, reading raises UnreachableError.
        """
        from onevalue.client.in_memory import Watched  # noqa: PLC0415  # the command does not need it

        return Watched(self, default)

    def read(self, path: str, more_s: float = 0.0, known: str | None = None) -> Response:
        """Return the answer to a GET.

        Args:
            path: with the query.
            more_s: time that each node has beyond the usual one.
            known: the tag of a state. If a node has no other one, its answer has status 304.

        Raises:
            UnreachableError: no node gave an answer with a status below 500.
        """
        headers = {} if known is None else {"If-None-Match": f'"{known}"'}
        return self._carry_out(failover.read(self.urls), Request("GET", path, headers=headers), more_s)[1]

    def find(self, path: str, more_s: float = 0.0) -> tuple[str, Response]:
        """Return the URL of the node that answers a GET, and the answer. Arguments and errors are as in `read`."""
        return self._carry_out(failover.read(self.urls), Request("GET", path), more_s)

    def write(
        self,
        request: Request,
        proposed: State | None = None,
        more_s: float = 0.0,
        *,
        confirmed: bool = False,
        deed: str = "it was written",
    ) -> Response:
        """Return the answer to a request that changes something. `failover.write` explains the arguments.

        Raises:
            UnreachableError: no node took the request. Nothing has changed.
            OutcomeOpenError: a node may have carried out the request.
        """
        plan = failover.write(self.urls, proposed, confirmed=confirmed, deed=deed)
        return self._carry_out(plan, request, more_s)[1]

    def post(self, path: str, document: Mapping[str, Any], deed: str, more_s: float = 0.0) -> Response:
        """Return the answer to a POST that changes something. Fields that are None are left out. Raise as `write`."""
        return self.write(_posting(path, document), more_s=more_s, deed=deed)

    def ask(self, path: str, document: Mapping[str, Any], more_s: float = 0.0) -> Response:
        """Return the answer to a POST that changes nothing. Fields that are None are left out. Raise as `read`."""
        return self._carry_out(failover.read(self.urls), _posting(path, document), more_s)[1]

    def stream(
        self, url: str, path: str, headers: Mapping[str, str], silence_max_s: float = SILENCE_MAX_S
    ) -> AbstractContextManager[Response | Iterator[bytes]]:
        """Open a stream from one node. See `http.streaming`."""
        request = self._complete(Request("GET", path, headers=headers))
        return wire.streaming(url, request, self.timeout_s, silence_max_s, self.ca_file)

    def _carry_out(self, plan: Plan, request: Request, more_s: float) -> tuple[str, Response]:
        """Return the URL of the node that was asked last, and the answer that counts."""
        urls, request = self.urls, self._complete(request)
        try:
            url = next(plan)
            while True:
                url = plan.send(self._exchange(url, request, more_s))
        except StopIteration as end:
            at = urls.index(url)
            self.urls = [*urls[at:], *urls[:at]]  # another list, because other threads may go through the old one
            return url, end.value

    def _exchange(self, url: str, request: Request, more_s: float) -> Outcome:
        """Send a request to one node, unless that node would ignore its TTL."""
        if request.has_ttl:
            status = self._exchange(url, self._complete(Request("GET", "/v1/status")), 0.0)
            if (refusal := failover.ttl_refusal(url, status)) is not None:
                return refusal
        return wire.exchange(url, request, self.timeout_s + more_s, self.ca_file)

    def _complete(self, request: Request) -> Request:
        """Add the headers that do not depend on the request: the token, and the type of the body."""
        proof = {} if self.token is None else {"Authorization": f"Bearer {self.token}"}
        kind = {} if request.body is None else {"Content-Type": "application/json"}
        return replace(request, headers={**proof, **kind, **request.headers})


def here() -> Nodes:
    """Return the nodes that the environment names, as for the command: ONEVALUE_URL, ONEVALUE_TOKEN, ONEVALUE_CA_FILE.

    Without them, that is the node of this host.
    """
    return _named(*map(variable, ("ONEVALUE_URL", "ONEVALUE_TOKEN", "ONEVALUE_CA_FILE")))


def variable(name: str) -> str | None:
    """Return a variable of the environment, without quotes and line ends around it; None if there is none."""
    return bare(os.environ.get(name, "")) or None


@lru_cache(maxsize=1)  # so that the node that answered last is remembered
def _named(urls: str | None, token: str | None, ca_file: str | None) -> Nodes:
    return Nodes(split(urls or DEFAULT_URL), token, ca_file=ca_file)


def split(text: str) -> list[str]:
    """Return the nodes in a comma list. Blanks and semicolons separate them, too."""
    return items(text)


def url_of(node: str) -> str:
    """Return the URL of a node that is named as a URL, HOST or HOST:PORT. Raise ValueError if it is none of them."""
    place = _ROUTE.sub("", node)
    place = place if "://" in place else place.removesuffix("/")
    url = place if "/" in place else _http(place)
    try:
        parts = urlsplit(url)
        good = parts.scheme in wire.PORTS and parts.hostname and parts.port != 0
    except ValueError:
        good = False
    if not good or parts.username is not None or parts.query or parts.fragment or not url.isprintable() or " " in url:
        raise ValueError(f"{url!r} is no node. Write HOST, HOST:PORT or a URL such as {DEFAULT_URL}")
    return url


def _http(node: str) -> str:
    host = f"[{node}]" if node.count(":") > 1 and not node.startswith("[") else node  # a bare IPv6 address
    return f"http://{host}" if re.search(r":[^]:]*$", host) else f"http://{host}:{DEFAULT_PORT}"


def _token_alone(text: str) -> str:
    """Return the token in a text that may be a line of a token file, `write TOKEN ann`, or a header, `Bearer TOKEN`."""
    match text.split():
        case [first, token, *_] if first.lower() in {"write", "read", "bearer"}:
            return token
        case _:
            return text.strip()


def _is_token(text: str) -> bool:
    return text.isascii() and text.isprintable() and len(text) <= TOKEN_LENGTH_MAX


def _posting(path: str, document: Mapping[str, Any]) -> Request:
    fields = {name: value for name, value in document.items() if value is not None}
    return Request("POST", path, canonical(fields))
