"""The client for Twisted programs: read and write the value, and keep it in memory while it changes.

    client = Client(reactor, ["http://127.0.0.1:8080"])
    watched = client.watch()
    yield watched.ready()
    watched.value                      # from memory, at any time
    yield client.set(43, if_match=watched.tag)

All errors are subclasses of ClientError, and `onevalue.client` has them too. See docs/python-client.md.
"""

import secrets
from collections.abc import Coroutine, Mapping, Sequence
from io import BytesIO
from typing import Any, TypeVar

from treq.client import HTTPClient
from twisted.internet.defer import CancelledError, Deferred, DeferredList, TimeoutError, fail  # noqa: A004  # Twisted's own
from twisted.internet.error import ConnectError, ConnectingCancelledError, DNSLookupError
from twisted.internet.task import Cooperator
from twisted.python.failure import Failure
from twisted.web.client import (
    Agent,
    BrowserLikePolicyForHTTPS,
    FileBodyProducer,
    RequestGenerationFailed,
    RequestTransmissionFailed,
    ResponseFailed,
    ResponseNeverReceived,
)
from twisted.web.http_headers import Headers
from twisted.web.iweb import IPolicyForHTTPS, IResponse

from onevalue.client import failover
from onevalue.client.failover import Lost, NotSent, Outcome, Plan, Request
from onevalue.client.responses import ANSWER_SIZE_MAX, HostIdentity, Reading, Response, reading, refusal
from onevalue.client.watched_value import Watched
from onevalue.client.write_request import plan_write
from onevalue.common.deferreds import InFlight
from onevalue.common.errors import (
    RemoteProtocolError,
    UnreachableError,
)
from onevalue.common.http_client import QuietPool, Url, read_body
from onevalue.common.types import Rng
from onevalue.document.values import Value

TIMEOUT_S = 10.0
"""Seconds that a node has for its answer. Time that the request asks for (`ack`) comes on top."""

CONNECT_SHARE = 0.5
"""Part of that time in which there must be a connection. Without one, the request has certainly not been sent."""

_LOST = (  # errors after which the node may have got the request
    *(RequestGenerationFailed, RequestTransmissionFailed, ResponseNeverReceived, ResponseFailed),
    *(TimeoutError, RemoteProtocolError),
)
_T = TypeVar("_T")


class Client:
    """Asks the node that answered last, and the next one if that fails.

    Args:
        reactor: Twisted's reactor.
        urls: URLs of one or more nodes, `http://host:port`, the nearest first.
        token: your token; None if the nodes want none.
        timeout_s: seconds that each node has for its answer.
        tls: decides which certificates to trust with https; None to trust those that the system trusts.
        rng: source of random pauses between attempts to watch; None for the system's.
    """

    def __init__(
        self,
        reactor: Any,
        urls: Sequence[str],
        *,
        token: str | None = None,
        timeout_s: float = TIMEOUT_S,
        tls: IPolicyForHTTPS | None = None,
        rng: Rng | None = None,
    ) -> None:
        self._reactor = reactor
        self._urls = [url.rstrip("/") for url in urls]
        if isinstance(urls, str) or not self._urls or not all(url.startswith(("http://", "https://")) for url in urls):
            raise ValueError("urls are a list of at least one, each http://host:port or https://host:port")
        self._proof = {} if token is None else {"Authorization": f"Bearer {token}"}
        self._timeout_s = timeout_s
        self._rng = rng or secrets.SystemRandom()
        policy = tls or BrowserLikePolicyForHTTPS()
        self._agent = Agent(reactor, policy, CONNECT_SHARE * timeout_s, pool=QuietPool(reactor, persistent=False))
        self._cooperator = Cooperator(scheduler=lambda call: reactor.callLater(0, call))  # not the global reactor
        self._under_way = InFlight()
        self._watched: list[Watched] = []
        self._place = HostIdentity()
        self._stopped = False

    def get(self) -> Deferred[Reading]:
        """Read the state. The Deferred fires with it.

        Fails with:
            UnreachableError: no node answered.
            RefusedError: a node refused.
            RemoteProtocolError: the answer of a node is invalid.
        """
        return self._own(self._get())

    def set(
        self,
        value: Value,
        *,
        if_match: str | None = None,
        ack: int | str | None = None,
        timeout_s: float | None = None,
        author: str | None = None,
        message: str | None = None,
    ) -> Deferred[Reading]:
        """Write the value. The Deferred fires with the new state once that is on a node's disk.

        The arguments and errors are those of `onevalue.Nodes.set`.
        """
        return self._own(self._write("PUT", value, if_match, ack, timeout_s, author, message))

    def patch(
        self,
        changes: Mapping[str, Value],
        *,
        if_match: str | None = None,
        ack: int | str | None = None,
        timeout_s: float | None = None,
        author: str | None = None,
        message: str | None = None,
    ) -> Deferred[Reading]:
        """Change some members of a value that is an object, and keep the others. The Deferred fires as that of `set`.

        Example: `{"flags": {"pay": False, "old": None}}` changes one flag and removes another (RFC 7396).

        Args and errors are those of `set`. RefusedError also means that the value is no object.
        """
        return self._own(self._write("PATCH", dict(changes), if_match, ack, timeout_s, author, message))

    def watch(self) -> Watched:
        """Keep the value in memory, until `stop` of the result or of this client is called."""
        if self._stopped:
            raise UnreachableError("the client was stopped")
        watched = Watched(self._reactor, self._urls, self._open_stream, self._rng, self._place)
        self._watched.append(watched)
        return watched

    def stop(self) -> "Deferred[Any]":
        """Cancel all requests, and stop all watching. The Deferred fires when all connections are closed."""
        self._stopped = True
        self._under_way.cancel()
        watched, self._watched = self._watched, []
        return DeferredList([each.stop() for each in watched])

    async def _get(self) -> Reading:
        answer = await self._carry_out(failover.read(self._urls), Request("GET", "/v1/value"), self._timeout_s)
        return self._place.read(reading(answer))

    async def _write(self, *arguments: Any) -> Reading:
        plan, request, more_s = plan_write(self._urls, *arguments)
        return reading(await self._carry_out(plan, request, self._timeout_s + more_s))

    def _own(self, work: Coroutine[Deferred[Any], Any, _T]) -> Deferred[_T]:
        """Begin the work, and return its Deferred. The caller may cancel the Deferred, and so may `stop`."""
        if self._stopped:
            work.close()
            return fail(UnreachableError("the client was stopped"))
        return self._under_way.add(Deferred.fromCoroutine(work))

    async def _carry_out(self, plan: Plan, request: Request, time_s: float) -> Response:
        try:
            url = next(plan)
            while True:
                url = plan.send(await self._exchange(url, request, time_s))
        except StopIteration as end:
            self._urls = self._urls[self._urls.index(url) :] + self._urls[: self._urls.index(url)]
            answer: Response = end.value
            return answer

    async def _exchange(self, url: str, request: Request, time_s: float) -> Outcome:
        """Send a request to one node, and return the outcome."""
        deadline = self._reactor.seconds() + time_s
        try:
            response = await self._send(url, request, time_s)
            left_s = max(0.0, deadline - self._reactor.seconds())
            content = await read_body(response, ANSWER_SIZE_MAX).addTimeout(left_s, self._reactor)
        except (ConnectError, DNSLookupError) as error:
            return NotSent(str(error))
        except ConnectingCancelledError:
            raise CancelledError from None  # by the caller: `_late` has made a ConnectError of a late connection
        except _LOST as error:
            if any(each.check(CancelledError) for each in getattr(error, "reasons", ())):
                raise CancelledError from None  # by the caller
            return Lost(_reason(error))
        etags = response.headers.getRawHeaders("ETag")
        return Response(response.code, etags[0] if etags else None, content)

    def _send(self, url: str, request: Request, time_s: float) -> Deferred[IResponse]:
        """Send a request. The Deferred fires with the answer's head, or with ConnectError if nothing was sent."""
        headers = {"User-Agent": "onevalue", **self._proof, **request.headers}
        body = None if request.body is None else FileBodyProducer(BytesIO(request.body), self._cooperator)
        sent: Deferred[Any] = HTTPClient(self._agent).request(  # a new client each time, so that no cookies pile up
            request.method,
            Url.from_text(url + request.path),
            headers=Headers({name: [value] for name, value in headers.items()}),
            data=body,
            allow_redirects=False,
            unbuffered=True,
            reactor=self._reactor,
        )
        return sent.addTimeout(time_s, self._reactor, _late)

    async def _open_stream(self, url: str, headers: Mapping[str, str]) -> IResponse:
        response = await self._send(url, Request("GET", "/v1/watch", headers=headers), self._timeout_s)
        if response.code != 200:
            content = await read_body(response, ANSWER_SIZE_MAX).addTimeout(self._timeout_s, self._reactor)
            raise refusal(Response(response.code, None, content))
        return response


def _late(result: IResponse | Failure, _timeout_s: float) -> IResponse | Failure:
    """Say with the error whether the time was up before there was a connection: then nothing was sent."""
    if isinstance(result, Failure):
        if result.check(ConnectingCancelledError):
            raise ConnectError(string="no connection in time")
        raise TimeoutError
    return result


def _reason(error: Exception) -> str:
    """Return why there was no complete answer, for people."""
    if isinstance(error, TimeoutError):
        return "no answer in time"
    reasons = getattr(error, "reasons", None)  # of twisted.web.client
    return "; ".join(each.getErrorMessage() for each in reasons) if reasons else str(error)
