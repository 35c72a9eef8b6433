"""Serve feature flags to OpenFeature clients over OFREP 0.3.

For example, `POST /ofrep/v1/evaluate/flags/sale` with `{"context": {"targetingKey": "ann"}}` returns `{"key": "sale",
"value": true, ...}`. Browsers evaluate all flags at once, and listen for changes at /ofrep/v1/events.

If the document has a top-level `flags`, only its keys are served. It may also be a list of flags that each have a
`key`. Streams are limited to a share of the node's connections, and further tabs poll.

A node that has just started may have missed a kill switch. Until it has caught up, it serves what is off, and holds
back a response that has something on. An error would give the client its default, which may be true, so the request
waits for the correct value first.

The protocol: https://github.com/open-feature/protocol. flagd's format: https://flagd.dev/reference/flag-definitions.
"""

import hashlib
import json
from collections.abc import Callable, Generator, Iterator, Sequence
from contextlib import suppress

from klein import Klein
from openfeature.evaluation_context import EvaluationContext
from openfeature.exception import FlagNotFoundError, GeneralError, InvalidContextError, OpenFeatureError, ParseError
from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure
from twisted.web.http import OK, SERVICE_UNAVAILABLE

from onevalue.common.errors import RemoteProtocolError
from onevalue.features.flagd_and_ofrep.evaluation import Flag, Response, error_response, evaluate_in_batches
from onevalue.features.flagd_and_ofrep.health import FlagHealth
from onevalue.features.flagd_and_ofrep.ofrep.bulk_queue import (
    WAIT_TIME_MAX_S,
    BulkQueue,
    OverloadedError,
    WriteActivity,
)
from onevalue.features.flagd_and_ofrep.ofrep.public_flags import PublicFlags, concerns_browsers
from onevalue.features.flagd_and_ofrep.ofrep.withholding import is_on
from onevalue.flags.audiences.spellings import attribute_text
from onevalue.node.sync_gate import SYNC_WAIT_MAX_S
from onevalue.replication.freshness import Freshness
from onevalue.store.state import generation_of
from onevalue.store.store import Store
from onevalue.web.access import Access
from onevalue.web.requests import client_has
from onevalue.web.responses import ProblemError, respond_json_bytes
from onevalue.web.router import Level, operation
from onevalue.web.server.request import LimitedRequest
from onevalue.web.watch.event_stream import event
from onevalue.web.watch.last_change import LastChange
from onevalue.web.watch.watchers import Watchers
from onevalue.writing.writer import Writer

REQUEST_SIZE_MAX = 16 * 1024
"""Maximum size of a request in bytes. A request describes just one user, and rules may copy its content.

A larger request gets INVALID_CONTEXT for the flags that depend on the user, or status 413 at the public port.
"""

CATCH_UP_TIME_MAX_S = 3.0
"""How long a bulk request waits for the state that another member has announced to the browser.

It then gets this node's flags.
"""

BULK_SYNC_WAIT_MAX_S = 2.0
"""How long a bulk request waits for the initial sync. If its client gave up, it would lose the flags that are off."""

RETRY_AFTER_S = 5
STARTING = "starting"  # in place of a tag, so that browsers fetch their flags again when the node has caught up
WITHHELD = "this node is starting, and may have missed a kill switch. Retry, or use another node"

FLAGS_PATH = "/ofrep/v1/evaluate/flags"
EVENTS = "/ofrep/v1/events"
PREAMBLE = b": each event says that the value has changed\n"
PAUSE_IN_BACKGROUND_S = 120  # time after which a hidden browser tab closes its event stream


class Refetch:
    """The event stream topic that makes browsers fetch their flags again."""

    def __init__(self, store: Store, freshness: Freshness) -> None:
        self._last_change = LastChange(store, concerns_browsers)
        self._freshness = freshness

    @property
    def _tag(self) -> str:
        return self._last_change.tag if self._freshness.has_caught_up else STARTING

    @property
    def version(self) -> bytes:
        """The tag of the last change on this host that browsers can see."""
        return self._tag.encode()

    @property
    def event(self) -> bytes:
        """The change notification, in the format that OFREP specifies."""
        tag = self._tag
        return event(tag, json.dumps({"type": "refetchEvaluation", "etag": f'"{tag}"'}).encode())


class OfrepRoutes:
    """The routes below /ofrep/v1. OFREP has its own OpenAPI description, so ours omits them."""

    app = Klein()

    def __init__(
        self,
        *,
        clock: IReactorTime,
        store: Store,
        writer: Writer,
        access: Access,
        watchers: Watchers,
        health: FlagHealth,
        freshness: Freshness,
        on_use: Callable[[], None],
    ) -> None:
        self._on_use = on_use
        self._store = store
        self._access = access
        self._watchers = watchers
        self._health = health
        self._freshness = freshness
        freshness.caught_up.connect(watchers.notify)
        self._topics = (Refetch(store, freshness),)
        self._flags: PublicFlags | None = None
        self._queue: BulkQueue[bytes] = BulkQueue(clock, WriteActivity(clock, store, writer).pause_s)

    @app.route(f"{FLAGS_PATH}/<path:key>", methods=["POST"])
    @operation(Level.READ)
    def evaluate(self, request: LimitedRequest, key: str) -> bytes | Deferred[bytes]:
        self._on_use()
        body = request.content.read()
        response = self._response_for(key, body)
        if response[0] == OK or self._freshness.has_caught_up:  # a missing flag may have been created since
            return _respond(request, response)
        waiting = self._wait_for_sync(request, SYNC_WAIT_MAX_S)
        return waiting.addCallback(lambda _: _respond(request, self._response_for(key, body)))

    def _wait_for_sync(self, request: LimitedRequest, wait_s: float) -> Deferred[None]:
        try:
            return self._watchers.wait(request, lambda _: self._freshness.has_caught_up, wait_s)
        except ProblemError:  # there is no room to wait
            return succeed(None)

    def _response_for(self, key: str, body: bytes) -> Response:
        try:
            public = self._current()
            if not public.export.is_public(key):
                self._health.requested(key)
                raise FlagNotFoundError(f"the document has no flag {key!r}")
            flag = public.prepared(key)
            *_, last_batch = evaluate_request([flag], body)
        except OpenFeatureError as error:
            return error_response(error, key)
        return last_batch[flag] if self._freshness.has_caught_up else _unless_on(flag, last_batch[flag])

    @app.route(FLAGS_PATH, methods=["POST"])
    @app.route(f"{FLAGS_PATH}/", methods=["POST"])
    @operation(Level.READ, label=f"{FLAGS_PATH}/")
    def evaluate_all(self, request: LimitedRequest) -> Deferred[bytes]:
        """Respond once this node has the state of the event that caused the request.

        A browser fetches only once per event, and perhaps from another member than the one that sent the event.
        """
        self._on_use()
        self._watchers.limit_keep_alive(request)
        if not self._freshness.has_caught_up:
            waiting = self._wait_for_sync(request, BULK_SYNC_WAIT_MAX_S)
            return waiting.addCallback(lambda _: self._bulk_response(request))
        tag = request.args.get(b"flagConfigEtag", [b""])[0].decode(errors="replace").strip('"')
        if self._lacks(tag):
            with suppress(ProblemError):  # without room to wait, the current flags are better than an error
                waiting = self._watchers.wait(request, lambda _: not self._lacks(tag), CATCH_UP_TIME_MAX_S)
                return waiting.addCallback(lambda _: self._bulk_response(request))
        return self._bulk_response(request)

    def _lacks(self, tag: str) -> bool:
        """Return whether to wait for the state with this tag.

        A higher generation may lack that write too. But it has others, which will cause another event.
        """
        store = self._store
        try:
            generation = generation_of(tag)
        except RemoteProtocolError:
            return False
        return generation >= store.current.generation and tag not in {store.current.tag, store.here.tag}

    def _bulk_response(self, request: LimitedRequest) -> Deferred[bytes]:
        return self._queue.run(self._bulk_steps(request)).addErrback(_refuse, request)

    def _bulk_steps(self, request: LimitedRequest) -> Generator[None, None, bytes]:
        """Evaluate all flags for the user in the request body. Respond with 304 if the client's copy is current."""
        responses: dict[Flag, Response] = {}
        has_caught_up = self._freshness.has_caught_up  # as of the state that is evaluated
        try:
            flags = yield from self._current().prepare_all()
            for batch in evaluate_request(flags, request.content.read()):
                responses |= batch if has_caught_up else {flag: _unless_on(flag, batch[flag]) for flag in batch}
                yield
        except OpenFeatureError as error:
            return _respond(request, error_response(error))
        found = b", ".join([responses[flag][1] for flag in flags])
        text = b'{"flags": [%b], "eventStreams": %b}' % (found, json.dumps(self._streams()).encode())
        with suppress(ProblemError):  # the protocol's own example has an unquoted tag; treat it as a mismatch
            if client_has(request, content_tag(text)):
                return b""
        return respond_json_bytes(request, text)

    @app.route(EVENTS, methods=["GET"])
    @operation(Level.READ, parameters=("max_stale",))
    def watch(self, request: LimitedRequest) -> bytes | Deferred[bytes]:
        """Send an event for each change that browsers can see, until the client disconnects."""
        return self._watchers.stream_to_visitor(request, PREAMBLE, self._topics, [request.getHeader(b"Last-Event-ID")])

    def _streams(self) -> list[dict[str, object]]:
        """List the event streams to advertise. If reads need a token, list none: browsers cannot send one there."""
        if not self._access.may_read(()):
            return []
        return [{"type": "sse", "endpoint": {"requestUri": EVENTS}, "inactivityDelaySec": PAUSE_IN_BACKGROUND_S}]

    def _current(self) -> PublicFlags:
        """Return the flags of the current state. Raise ParseError if the value cannot have any."""
        state = self._store.here
        # An unwritten value has no flags. The web provider gives up after an error, and would miss the first ones.
        if not isinstance(state.value, dict) and state.generation > 0:
            raise ParseError("the document is not a JSON object, so it has no flags")
        export = self._health.export
        if self._flags is None or self._flags.export is not export:
            self._flags = PublicFlags(export, self._flags)
        flags = export.document.get("flags", {})
        if not isinstance(flags, dict) and flags != [] and not export.public:
            raise ParseError("`flags` must be an object, or a list of flags with a `key`")
        return self._flags


def _unless_on(flag: Flag, response: Response) -> Response:
    if not is_on(flag, response):
        return response
    _, text = error_response(GeneralError(WITHHELD), flag.exported.name)
    return SERVICE_UNAVAILABLE, text


def _respond(request: LimitedRequest, response: Response) -> bytes:
    status, text = response
    request.setResponseCode(status)
    if status == SERVICE_UNAVAILABLE:
        request.setHeader(b"Retry-After", b"%d" % RETRY_AFTER_S)
    return respond_json_bytes(request, text)


def evaluate_request(flags: Sequence[Flag], body: bytes) -> Iterator[dict[Flag, Response]]:
    """Evaluate flags for the user in a request. An unusable context fails only the flags that depend on it."""
    try:
        user = user_of(body)
    except InvalidContextError as error:
        for flag in flags:
            yield {flag: flag.static or error_response(error, flag.exported.name)}
    else:
        yield from evaluate_in_batches(flags, user)


def content_tag(text: bytes) -> str:
    return hashlib.sha256(text).hexdigest()[:16]


def _refuse(failure: Failure, request: LimitedRequest) -> bytes:
    failure.trap(OverloadedError)
    why = (
        f"this node has more requests for all flags than it can evaluate in {WAIT_TIME_MAX_S:g} s."
        " Retry later, add nodes, or keep only the flags of browsers in `flags`"
    )
    _, text = error_response(GeneralError(why))
    request.setResponseCode(429)
    request.setHeader(b"Retry-After", b"%d" % RETRY_AFTER_S)
    return respond_json_bytes(request, text)


def user_of(body: bytes) -> EvaluationContext:
    """Return the user that a request describes; an anonymous one if the body is empty.

    Raises:
        ParseError: the request is not JSON.
        InvalidContextError: the context is unusable.
    """
    if len(body) > REQUEST_SIZE_MAX:
        raise InvalidContextError(f"the request is {len(body)} bytes (limit {REQUEST_SIZE_MAX})")
    try:
        found = json.loads(body or b"{}")  # not `parse_json`: clients send NaN and integers of any size
    except (json.JSONDecodeError, UnicodeDecodeError) as error:
        raise ParseError(f"the request is not valid JSON: {error}") from None
    except RecursionError, ValueError:
        raise InvalidContextError("the context is nested too deeply, or has too long a number") from None
    fields = None
    if isinstance(found, dict):
        fields = found.get("context") or {}
    if not isinstance(fields, dict):
        raise InvalidContextError('the body must be an object such as {"context": {"targetingKey": "ann"}}')
    key = fields.pop("targetingKey", None)
    if isinstance(key, dict | list):
        raise InvalidContextError("targetingKey must be a string or a number")
    return EvaluationContext(None if key is None else attribute_text(key), fields)
