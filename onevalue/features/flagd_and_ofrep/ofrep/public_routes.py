"""All that the port of `--ofrep-public` serves: OFREP's two evaluations and /readyz, to any origin, without a token.

It does without Klein, whose routing would cost more than all the rest of an unchanged poll.
"""

from collections.abc import Generator
from urllib.parse import unquote

from twisted.internet.defer import CancelledError
from twisted.python.failure import Failure
from twisted.web.http import NOT_MODIFIED
from twisted.web.resource import Resource
from twisted.web.server import NOT_DONE_YET

from onevalue.features.flagd_and_ofrep.ofrep.bulk_queue import BulkQueue, OverloadedError
from onevalue.features.flagd_and_ofrep.ofrep.listed_flags import ListedFlags, Reply
from onevalue.features.flagd_and_ofrep.ofrep.routes import FLAGS_PATH, RETRY_AFTER_S
from onevalue.health.fleet import Fleet
from onevalue.replication.freshness import Freshness
from onevalue.web.requests import is_true, tags_of
from onevalue.web.responses import ProblemError, respond_json_bytes
from onevalue.web.safety_parameters import FRESHNESS
from onevalue.web.server.request import LimitedRequest

PREFLIGHT_CACHED_S = 7200  # Chromium's maximum

CORS_HEADERS = {b"Access-Control-Allow-Origin": b"*", b"Access-Control-Expose-Headers": b"ETag, Retry-After"}

_PREFIX = f"{FLAGS_PATH}/".encode()
_BULK_PATHS = (FLAGS_PATH.encode(), _PREFIX)
_GENERAL_ERROR = b'{"errorCode": "GENERAL"}'


class PublicRoutes(Resource):
    """Routes the port's requests, and counts them for `status` and the metrics."""

    def __init__(self, flags: ListedFlags, queue: BulkQueue[Reply], freshness: Freshness, fleet: Fleet) -> None:
        super().__init__()
        self.requests = {"all_flags": 0, "one_flag": 0}
        self.events = {"unchanged": 0, "withheld": 0, "overloaded": 0}
        self._flags = flags
        self._queue = queue
        self._freshness = freshness
        self._fleet = fleet

    def render(self, request: LimitedRequest) -> int:
        if request.path in _BULK_PATHS or request.path.startswith(_PREFIX):
            self._route_evaluation(request)
        elif request.path == b"/readyz" and request.method in {b"GET", b"HEAD"}:
            self._send(Reply(self._readiness(request)), request)
        else:
            self._send(Reply(404), request)
        return NOT_DONE_YET

    def _readiness(self, request: LimitedRequest) -> int:
        try:
            needs_majority = is_true(request.args, "majority")
        except ProblemError as problem:
            return problem.status
        if needs_majority and self._fleet.reaches_majority() is False:
            return 503
        return 200 if self._freshness.is_fresh else 503

    def _route_evaluation(self, request: LimitedRequest) -> None:
        if request.method == b"OPTIONS":
            request.setHeader(b"Access-Control-Allow-Methods", b"POST")
            request.setHeader(b"Access-Control-Allow-Headers", b"*, Authorization")  # the wildcard omits that one
            request.setHeader(b"Access-Control-Max-Age", b"%d" % PREFLIGHT_CACHED_S)
            self._send(Reply(200), request)
        elif request.method != b"POST":
            request.setHeader(b"Allow", b"OPTIONS, POST")
            self._send(Reply(405), request)
        elif request.args and any(name.encode() in request.args for name in FRESHNESS):
            self._send(Reply(400), request)
        elif not self._freshness.is_fresh or self._flags.may_be_lost:
            self._refuse(request, 503, "withheld")
        elif request.path in _BULK_PATHS:
            self._evaluate_all(request)
        else:
            self.requests["one_flag"] += 1
            name = unquote(request.path.removeprefix(_PREFIX))
            self._enqueue(request, self._flags.evaluate(name, request.content.read()))

    def _evaluate_all(self, request: LimitedRequest) -> None:
        self.requests["all_flags"] += 1
        body = request.content.read()
        try:
            held_tags = tags_of(request, "If-None-Match")
        except ProblemError:  # a malformed tag matches nothing
            held_tags = None
        if held_tags and (reply := self._flags.not_modified(body, held_tags)):
            self._send(reply, request)
        else:
            self._enqueue(request, self._flags.evaluate_all(body, held_tags))

    def _enqueue(self, request: LimitedRequest, steps: Generator[None, None, Reply]) -> None:
        done = self._queue.run(steps)
        if not done.called:
            request.notifyFinish().addErrback(lambda _: done.cancel())
        done.addCallbacks(self._send, self._failed, callbackArgs=(request,), errbackArgs=(request,))

    def _failed(self, failure: Failure, request: LimitedRequest) -> None:
        if failure.check(OverloadedError):
            self._refuse(request, 429, "overloaded")
        elif not failure.check(CancelledError):
            request.processingFailed(failure)

    def _refuse(self, request: LimitedRequest, status: int, event: str) -> None:
        self.events[event] += 1
        request.setHeader(b"Retry-After", b"%d" % RETRY_AFTER_S)
        self._send(Reply(status, _GENERAL_ERROR), request)

    def _send(self, reply: Reply, request: LimitedRequest) -> None:
        request.setResponseCode(reply.status)
        for name, value in CORS_HEADERS.items():
            request.setHeader(name, value)
        if reply.tag:
            request.setHeader(b"ETag", f'"{reply.tag}"'.encode())
        if reply.status == NOT_MODIFIED:
            self.events["unchanged"] += 1
        elif reply.text:
            request.write(respond_json_bytes(request, reply.text))
        else:
            request.setHeader(b"Content-Length", b"0")
        request.finish()
