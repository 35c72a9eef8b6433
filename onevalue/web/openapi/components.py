"""Parameters and answers of the HTTP interface, for its description in `openapi`."""

from collections.abc import Mapping

from onevalue.common import limits
from onevalue.replication.signing import NONCE_HEADER, SIGNATURE_HEADER
from onevalue.store.journal.records import HISTORY_MAX_LIMIT
from onevalue.store.state import AUTHOR_SIZE_MAX, MESSAGE_SIZE_MAX
from onevalue.web.openapi.schemas import COUNT, FLAG, GENERATION, INTEGER, TEXT, Part, number, ref, words
from onevalue.web.requests import TAGS_MAX
from onevalue.web.routes.cluster import KEY_ACTIONS
from onevalue.web.routes.fleet import SETTLE_TIME_MAX_S, SETTLE_TIME_S
from onevalue.web.routes.original import PUSHED_GENERATION_MAX
from onevalue.web.routes.value import HISTORY_LIMIT_DEFAULT

_TAGS = f'(W/)?"[!#-~]*"(, *(W/)?"[!#-~]*"){{0,{TAGS_MAX - 1}}}'
_CONDITION: Part = {"anyOf": [{"const": "*"}, {"type": "string", "pattern": f"^{_TAGS}$"}]}
_ACK: Part = {"anyOf": [number(1, limits.ACKS_MAX), words(limits.ACK_WORDS)]}
_ACK_TIMEOUT = number(limits.ACK_TIMEOUT_MIN_S, limits.ACK_TIMEOUT_MAX_S, "number", default=limits.ACK_TIMEOUT_S)

CREDIT = ("author", "message")


def _line(size_max: int) -> Part:
    """Return the schema of a line of text. Its bound counts bytes of UTF-8, so not every text of this length passes."""
    return {**TEXT, "maxLength": size_max, "pattern": r"^[^\x00-\x1f\x7f-\x9f\u2028\u2029]*$"}


PARAMETERS: Mapping[str, tuple[str, Part, str]] = {
    "newVal": ("path", INTEGER, "the value"),
    "curVal": ("path", INTEGER, "the value"),
    "curGeneration": ("path", number(0, PUSHED_GENERATION_MAX), "its generation"),
    "action": ("path", words(KEY_ACTIONS), "what to do with the key"),
    "name": ("path", TEXT, "name of the file"),
    "id": ("query", {**TEXT, "pattern": "^[A-Za-z0-9_-]{1,32}$"}, "only the rollout with this id; else 404"),
    "notifier": ("query", TEXT, "name of the sender, for the log"),
    NONCE_HEADER: ("header", TEXT, "required if the cluster has a key"),
    SIGNATURE_HEADER: ("header", TEXT, "required if the cluster has a key"),
    "wait": ("query", number(0, limits.WAIT_MAX_S, "number"), "seconds to wait for a state that the client wants"),
    "min_generation": ("query", GENERATION, "504 if the generation is still lower when time is up"),
    "consistent": ("query", words(["yes"]), "the state that was acknowledged last; only in a strict cluster"),
    "max_stale": (
        "query",
        number(0, limits.STALE_MAX_S, "number"),
        "503 if this node has heard no other member for so many seconds",
    ),
    "ack": ("query", _ACK, "number of nodes that must hold the write, this one included"),
    "timeout": ("query", _ACK_TIMEOUT, "seconds to wait for those nodes; then 504, and the write stays"),
    "within": (
        "query",
        number(0, SETTLE_TIME_MAX_S, "number", default=SETTLE_TIME_S),
        "seconds to wait until all hosts have said that they have the value",
    ),
    "author": ("query", _line(AUTHOR_SIZE_MAX), "who writes; the comment of the token counts instead, if it has one"),
    "message": ("query", _line(MESSAGE_SIZE_MAX), "why"),
    "force": (
        "query",
        {**FLAG, "default": False},
        "write the value even if the schema or the size limit of the node refuses it",
    ),
    "for": (
        "query",
        number(limits.FOR_MIN_S, limits.FOR_MAX_S, "number"),
        "seconds after which the changed parts go back by themselves, unless somebody changes them before",
    ),
    "files": (
        "query",
        {**FLAG, "default": False},
        "tell of a state when the value file and the value folder of the node show it",
    ),
    "pointer": (
        "query",
        {**TEXT, "pattern": "^(/(~[01]|[^~])*)?$"},
        "the part to read, as a JSON pointer (RFC 6901): /flags/checkout",
    ),
    "tag": ("query", TEXT, "the write to take back; default: the last one that changed the value"),
    "limit": ("query", number(1, HISTORY_MAX_LIMIT, default=HISTORY_LIMIT_DEFAULT), "largest number of states"),
    "rtt_from": ("query", TEXT, "the member from which round trips are estimated; default: this node"),
    "If-Match": ("header", _CONDITION, "only if the current tag is one of these; * for any"),
    "If-None-Match": ("header", _CONDITION, "only if the current tag is none of these; * for any"),
    "Last-Event-ID": ("header", TEXT, "the tag of the state that the client has"),
}
"""Place, schema and description of each parameter."""

REASONS = {
    400: "the request is malformed, or a number is out of range",
    401: "the token is missing or wrong",
    403: "not allowed: a token that only reads, a page of another site, a missing signature, or another host",
    404: "there is nothing of this name",
    408: "the request was not complete in time",
    409: "the state of the value or of a member does not allow this",
    412: "a condition of the request does not hold",
    413: "the value or the body is too long",
    414: "the request line is too long",
    415: "the body is not JSON by its Content-Type",
    421: "the Host header does not name this host",
    422: "the schema of this node does not allow the value",
    431: "the headers are too long",
    500: "an unexpected error of this node; see its log",
    503: "this node cannot do this now; try again later, or another node",
    504: "time is up; without `written` in the answer, a write may or may not have been made",
}
"""Description of each error status."""

ANYWHERE = (400, 408, 413, 414, 421, 431, 500)
"""Errors that any request may get, most of them before a route runs."""


def errors() -> Part:
    """Return the components for errors: for status 400, Problem400 under /v1 and Text400 elsewhere."""
    headers: dict[int, Part] = {
        401: {"headers": {"WWW-Authenticate": {"required": True, "schema": TEXT}}},
        503: {"headers": {"Retry-After": {"description": "seconds", "schema": COUNT}}},
    }
    found: Part = {}
    for status, reason in REASONS.items():
        text = text_answer(reason) | headers.get(status, {})
        # 414 is always text: the server answers before it knows the path.
        problem = text if status == 414 else {**text, **answer(reason, ref("Problem"), "application/problem+json")}
        found |= {f"Problem{status}": problem, f"Text{status}": text}
    return found


def answer(text: str, schema: Part, media_type: str = "application/json") -> Part:
    """Return a response."""
    return {"description": text, "content": {media_type: {"schema": schema}}}


def text_answer(text: str, media_type: str = "text/plain") -> Part:
    """Return a response that is no JSON."""
    return answer(text, TEXT, media_type)
