"""Serve feature flags to OpenFeature clients over OFREP 0.3.

The value is a document in flagd's format, or an object whose keys are flags. For example, `POST
/ofrep/v1/evaluate/flags/sale` with `{"context": {"targetingKey": "ann"}}` returns `{"key": "sale", "value": true,
...}`. Browsers evaluate all flags at once, and listen for changes at /ofrep/v1/events.

The protocol: https://github.com/open-feature/protocol. flagd's format: https://flagd.dev/reference/flag-definitions.
"""

import hashlib
import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Any, cast

from klein import Klein
from openfeature.evaluation_context import EvaluationContext
from openfeature.exception import FlagNotFoundError, InvalidContextError, OpenFeatureError, ParseError
from twisted.internet.defer import Deferred
from twisted.logger import Logger

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.logs import LimitedLog
from onevalue.common.secret_files import Right
from onevalue.document.flag_documents import flag_warnings
from onevalue.document.values import Value, parse_json
from onevalue.features.flags.evaluation import Flag, error_response, flags_of, in_limited_time
from onevalue.store.state import State
from onevalue.store.store import Store
from onevalue.web.context import Context
from onevalue.web.event_stream import event
from onevalue.web.last_change import LastChange
from onevalue.web.requests import client_has
from onevalue.web.responses import ProblemError, respond_json_bytes
from onevalue.web.server.request import LimitedRequest
from onevalue.web.watch import Watchers

REQUEST_SIZE_MAX = 16 * 1024
"""Maximum size of a request in bytes. A request describes just one user, and rules may copy its content."""

EVENTS = "/ofrep/v1/events"
PREAMBLE = b": each event says that the value has changed\n"
PAUSE_IN_BACKGROUND_S = 120
"""Time after which a hidden browser tab closes its event stream."""


class Refetch:
    """The event stream topic that makes browsers fetch their flags again."""

    def __init__(self, store: Store) -> None:
        self._last_change = LastChange(store)

    @property
    def version(self) -> bytes:
        """The tag of the last change of the value on this host."""
        return self._last_change.tag.encode()

    @property
    def event(self) -> bytes:
        """The change notification, in the format that OFREP specifies."""
        tag = self._last_change.tag
        return event(tag, json.dumps({"type": "refetchEvaluation", "etag": f'"{tag}"'}).encode())


class Ofrep:
    """The routes below /ofrep/v1. Flags are prepared once per state."""

    _log = Logger(namespace="onevalue.ofrep")

    def __init__(self, context: Context, watchers: Watchers) -> None:
        self._context = context
        self._watchers = watchers
        self._topics = (Refetch(context.store),)
        self._lines = LimitedLog(self._log, context.clock.seconds)
        self._state: State | None = None
        self._flags: Mapping[str, Flag] = {}
        self._problem = ""  # why the value cannot have flags

    def add_to(self, app: Klein) -> None:
        """Register the routes on `app`."""
        app.route("/ofrep/v1/evaluate/flags", methods=["POST"])(self.evaluate_all)
        app.route("/ofrep/v1/evaluate/flags/", methods=["POST"])(self.evaluate_all)
        app.route("/ofrep/v1/evaluate/flags/<path:key>", methods=["POST"])(self.evaluate)
        app.route(EVENTS, methods=["GET"], endpoint="ofrep_events")(self.watch)

    def evaluate(self, request: LimitedRequest, key: str) -> bytes:
        """Evaluate one flag for the user in the request body."""
        try:
            user, flag = user_of(request.content.read()), self._current().get(key)
            if flag is None:
                raise FlagNotFoundError(f"the value has no flag {key!r}")
            status, text = in_limited_time(lambda: flag.evaluate(user))
        except OpenFeatureError as error:
            status, text = error_response(error, key)
        request.setResponseCode(status)
        return respond_json_bytes(request, text)

    def evaluate_all(self, request: LimitedRequest) -> bytes:
        """Evaluate all flags for the user in the request body. Respond with 304 if the client's copy is current."""
        try:
            user, flags = user_of(request.content.read()), self._current()
            found = in_limited_time(lambda: b", ".join(flag.evaluate(user)[1] for flag in flags.values()))
        except OpenFeatureError as error:
            status, text = error_response(error)
            request.setResponseCode(status)
            return respond_json_bytes(request, text)
        text = b'{"flags": [%b], "eventStreams": %b}' % (found, json.dumps(self._streams()).encode())
        with suppress(ProblemError):  # the protocol's own example has an unquoted tag; treat it as a mismatch
            if client_has(request, hashlib.sha256(text).hexdigest()[:16]):
                return b""
        return respond_json_bytes(request, text)

    def watch(self, request: LimitedRequest) -> bytes | Deferred[bytes]:
        """Send an event for each change of the value, until the client disconnects."""
        return self._watchers.stream(request, PREAMBLE, self._topics, [request.getHeader(b"Last-Event-ID")])

    def _streams(self) -> list[dict[str, object]]:
        """List the event streams to advertise. If reads need a token, list none: browsers cannot send one there."""
        tokens = self._context.access.tokens
        if tokens is not None and tokens.count(Right.READ):
            return []
        return [{"type": "sse", "endpoint": {"requestUri": EVENTS}, "inactivityDelaySec": PAUSE_IN_BACKGROUND_S}]

    def _current(self) -> Mapping[str, Flag]:
        """Return the flags of the current state.

        Raises:
            ParseError: the value is not a valid container for flags.
        """
        state = self._context.store.here
        if state is not self._state:
            self._state = state
            value: Value = json.loads(state.text)  # keys in canonical order, the same on all nodes
            if state.generation == 0 and not isinstance(value, dict):
                value = {}  # never written. The web provider gives up after an error, and would miss the first flags
            before = self._flags
            try:
                self._flags, self._problem = flags_of(value, before), ""
            except ParseError as error:
                self._flags, self._problem = {}, str(error.error_message)
            new = {name for name, flag in self._flags.items() if flag is not before.get(name)}
            if problems := self._problem or "; ".join(flag_warnings(value, expected=True, names=new)):
                self._lines.error("the flags of {tag} are broken: {problems}", tag=state.tag, problems=problems)
        if self._problem:
            raise ParseError(self._problem)
        return self._flags


def user_of(body: bytes) -> EvaluationContext:
    """Return the user that a request describes; an anonymous one if the body is empty.

    Raises:
        OpenFeatureError: the request is malformed, or too long.
    """
    if len(body) > REQUEST_SIZE_MAX:
        raise InvalidContextError(f"the request is {len(body)} bytes (limit {REQUEST_SIZE_MAX})")
    try:
        found = parse_json(body or b"{}")
    except RemoteProtocolError as error:
        raise ParseError(str(error)) from None
    fields = found.get("context") or {} if isinstance(found, dict) else None
    if not isinstance(fields, dict):
        raise InvalidContextError('the body must be an object such as {"context": {"targetingKey": "ann"}}')
    key, attributes = fields.pop("targetingKey", None), cast("dict[str, Any]", fields)
    if key is not None and not isinstance(key, str):
        raise InvalidContextError("targetingKey must be a string")
    return EvaluationContext(key, attributes)
