"""Build responses: plain text, JSON, states and errors.

An expected error becomes an HTTP status and a message: a problem document (RFC 9457) under /v1, one line of text
elsewhere. An unexpected error is logged with an id, and the client sees only the id.

The `respond_*` functions set headers on the request, and return the body for Klein to send.
"""

import json
import math
import secrets
from collections.abc import Mapping
from http import HTTPStatus
from typing import TYPE_CHECKING

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure
from twisted.web.iweb import IRequest
from werkzeug.exceptions import MethodNotAllowed, NotFound

from onevalue.common.errors import (
    BlindWriteError,
    ConflictError,
    ExhaustedError,
    ForbiddenError,
    InDoubtError,
    InputError,
    NoJsonError,
    NotDurableError,
    NotReadyError,
    PatchError,
    RemoteProtocolError,
    SchemaError,
    TooLargeError,
)
from onevalue.common.monitoring.logs import LimitedLog
from onevalue.document.encoding import Encoded
from onevalue.store.state import State
from onevalue.store.store import Store
from onevalue.web.counters import Traffic

if TYPE_CHECKING:
    from klein import Klein

TEXT = b"text/plain; charset=utf-8"
JSON = b"application/json"

LARGE_RESPONSE_SIZE = 128 * 1024
"""From this size on, clients share one copy of what they are sent. 900 long polls could otherwise take 900 MiB."""

_STATE_START = b'{"value": '
_SORTED = json.JSONEncoder(allow_nan=False, sort_keys=True)  # like a state's value, so that the two can be diffed


def respond_text(request: IRequest, body: bytes) -> bytes:
    request.setHeader(b"Content-Type", TEXT)
    request.setHeader(b"Content-Length", b"%d" % len(body))
    return body


def respond_json(request: IRequest, obj: Mapping[str, object]) -> bytes:
    return respond_json_bytes(request, json.dumps(obj, allow_nan=False).encode())


def respond_json_bytes(request: IRequest, body: bytes) -> bytes:
    request.setHeader(b"Content-Type", JSON)
    request.setHeader(b"Content-Length", b"%d" % len(body))
    return body


def respond_state(request: IRequest, state: State, more: Mapping[str, object]) -> bytes:
    """Respond with `state_text`. Set all other headers first: a large value is written at once, to avoid a copy."""
    if len(state.text) < LARGE_RESPONSE_SIZE:
        return respond_json_bytes(request, state_text(state, more))
    request.setHeader(b"Content-Type", JSON)
    return _respond_around(request, _STATE_START, state, _state_end(state, more))


def respond_without_value(request: IRequest, state: State, more: Mapping[str, object]) -> bytes:
    """Like `respond_state`, without the field `value`."""
    return respond_json_bytes(request, b"{" + _state_end(state, more).removeprefix(b", "))


def _respond_around(request: IRequest, start: bytes, state: State, end: bytes) -> bytes:
    """Write `start` and the store's own encoding of the value, and return `end`."""
    request.setHeader(b"Content-Length", b"%d" % (len(start) + len(state.text) + len(end)))
    request.write(start)
    request.write(state.text)
    return end


def state_text(state: State, more: Mapping[str, object] | None = None) -> bytes:
    """Encode a state as a JSON object, followed by the fields of `more`.

    The store's encoding of the value is reused, because encoding hundreds of kilobytes again takes 20 ms.
    """
    return b"".join((_STATE_START, state.text, _state_end(state, more)))


def _state_end(state: State, more: Mapping[str, object] | None) -> bytes:
    rest = b"" if not more else b", " + object_text(more)[1:-1]
    return b", %b%b}" % (state.facts_text, rest)


def object_text(fields: Mapping[str, object]) -> bytes:
    """Encode an object as JSON. A State, or a list of them, is encoded by `state_text`."""
    pieces = []  # joined once, because a field may have a megabyte
    for name, value in fields.items():
        pieces += [b", ", json.dumps(name).encode(), b": ", _text(value)]
    return b"".join([b"{", *pieces[1:], b"}"])


def _text(value: object) -> bytes:
    match value:
        case State():
            return state_text(value)
        case Encoded():
            return value.text
        case [State(), *_]:
            return b"[" + b", ".join(map(_text, value)) + b"]"
        case _:
            return _SORTED.encode(value).encode()


def facts_of(state: State) -> dict[str, object]:
    return {**state.facts(), "tag": state.tag, "size": len(state.text)}


PROBLEM_JSON = b"application/problem+json"

ERRORS_LOGGED_MAX = 10  # the number of unexpected errors logged per period; further ones are only counted
ERROR_LOG_PERIOD_S = 60.0  # the period over which at most ERRORS_LOGGED_MAX unexpected errors are logged

_STATUS: dict[type, int] = {
    RemoteProtocolError: 400,
    InputError: 400,
    NoJsonError: 400,
    ForbiddenError: 403,
    TooLargeError: 413,
    ExhaustedError: 409,
    NotDurableError: 503,
    InDoubtError: 504,  # not 503: clients would write the value again elsewhere
}


class ProblemError(Exception):
    """Raised to send an error response."""

    def __init__(
        self,
        status: int,
        detail: str,
        headers: Mapping[str, str] | None = None,
        extras: Mapping[str, object] | None = None,
    ) -> None:
        super().__init__(detail)
        self.status = status
        self.title = HTTPStatus(status).phrase
        self.detail = detail
        self.headers = headers or {}
        self.extras = extras or {}

    def as_json(self) -> bytes:
        """Encode the problem document (RFC 9457)."""
        document = {"type": "about:blank", "title": self.title, "status": self.status, "detail": self.detail}
        return object_text({**document, **self.extras})


def _has_json_errors(path: bytes) -> bool:
    return path == b"/v1" or path.startswith(b"/v1/")


def problem_body(path: bytes, problem: ProblemError) -> tuple[bytes, bytes]:
    """Return the content type and body of an error response to a request for `path`."""
    if not _has_json_errors(path):
        return TEXT, problem.detail.encode("utf-8", "replace") + b"\n"
    return PROBLEM_JSON, problem.as_json()


def respond_problem(request: IRequest, problem: ProblemError) -> bytes:
    request.setResponseCode(problem.status, problem.title.encode())  # Twisted has no reason phrase for 421 or 422
    request.setHeader(b"X-Content-Type-Options", b"nosniff")  # the detail may quote the request
    for name, value in problem.headers.items():
        request.setHeader(name.encode(), value.encode())
    extras = dict(problem.extras)
    current = extras.pop("current", None)
    if isinstance(current, State) and len(current.text) >= LARGE_RESPONSE_SIZE and _has_json_errors(request.path):
        others = ProblemError(problem.status, problem.detail, extras=extras).as_json()
        start = b'%b, "current": %b' % (others.removesuffix(b"}"), _STATE_START)
        request.setHeader(b"Content-Type", PROBLEM_JSON)
        return _respond_around(request, start, current, _state_end(current, None) + b"}")
    content_type, body = problem_body(request.path, problem)
    request.setHeader(b"Content-Type", content_type)
    request.setHeader(b"Content-Length", b"%d" % len(body))
    return body


class ErrorLog:
    """Counts unexpected errors, and logs them with an id, at most ERRORS_LOGGED_MAX in ERROR_LOG_PERIOD_S."""

    _log = Logger(namespace="onevalue.web")

    def __init__(self, clock: IReactorTime, traffic: Traffic) -> None:
        self._lines = LimitedLog(self._log, clock.seconds, ERRORS_LOGGED_MAX, ERROR_LOG_PERIOD_S)
        self._traffic = traffic

    def report(self, failure: Failure) -> ProblemError:
        """Count and log the error. Return an error response that reveals only the id of the log entry."""
        self._traffic.errors += 1
        error_id = secrets.token_hex(8)
        self._lines.failure("error {error_id} while handling a request", failure, error_id=error_id)
        return ProblemError(500, f"internal error; search the node's log for {error_id}", extras={"error_id": error_id})


def handle_errors(app: Klein, store: Store, error_log: ErrorLog) -> None:
    """Make `app` turn every error that its routes raise into a response."""

    def respond(request: IRequest, failure: Failure) -> bytes:
        problem = _problem_of(failure.value, request, store) or error_log.report(failure)
        return respond_problem(request, problem)

    app.handle_errors(Exception)(respond)


def _problem_of(error: BaseException | None, request: IRequest, store: Store) -> ProblemError | None:
    """Return the response for an expected error, or None for an unexpected one."""
    match error:
        case MethodNotAllowed():
            allow = ", ".join(sorted(error.valid_methods or ()))
            return ProblemError(
                405, f"{request.method.decode()} is not allowed for this path; use {allow}", {"Allow": allow}
            )
        case NotFound():
            return ProblemError(404, "no such path")
        case _:
            return problem_of_error(error, store)


def problem_of_error(error: BaseException | None, store: Store) -> ProblemError | None:
    """Return the response for an expected error of a read or write, or None for an unexpected one."""
    match error:
        case ProblemError():
            return error
        case NotReadyError():
            return ProblemError(503, str(error), {"Retry-After": str(max(1, math.ceil(error.retry_after_s)))})
        case PatchError():
            return ProblemError(409, str(error), extras={"current": store.current})
        case BlindWriteError():
            return ProblemError(428, str(error), extras={"reason": error.reason})
        case ConflictError() | SchemaError():
            return _rejected_write(error, store.current)
        case _:
            return _problem_by_type(error)


def _rejected_write(error: ConflictError | SchemaError, current: State) -> ProblemError:
    if isinstance(error, SchemaError):
        return ProblemError(422, str(error), extras={"current": current, "reason": error.reason})
    return ProblemError(412, str(error), extras={"current": current})


def _problem_by_type(error: BaseException | None) -> ProblemError | None:
    status = _STATUS.get(type(error))
    if status is None:
        return None
    if isinstance(error, NoJsonError) and error.excerpt:
        return ProblemError(status, str(error), extras={"excerpt": error.excerpt})
    return ProblemError(status, str(error))
