"""Read the answers of a node: a state, or the reason why the node refused.

The command `onevalue` and the Twisted client (`api`) both use this.
"""

import json
import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, NoReturn, TypeAlias

from onevalue.common.errors import (
    ClientError,
    ConditionFailedError,
    OvertakenError,
    RefusedError,
    RemoteProtocolError,
    UnconfirmedError,
)
from onevalue.common.escaping import blanked
from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.store.state import GENERATION_MAX, State

ANSWER_SIZE_MAX = 32 * 1024 * 1024
"""Largest answer that a client reads, in bytes. The members of a very large cluster, or a long history, need as much.
"""

TAG_LENGTH_MAX = 64
"""Longest tag, in characters."""

DETAIL_SHOWN_MAX = 500
"""Characters of a node's explanation that an error message shows."""

Document: TypeAlias = Mapping[str, Any]


@dataclass(frozen=True)
class Response:
    """The answer to a request. `etag` is the ETag header, unchanged."""

    status: int
    etag: str | None
    body: bytes


@dataclass(frozen=True)
class Reading:
    """A state that a node has answered with.

    Attributes:
        state: generation, value, origin, time, author and message. Of two readings, the one with the larger state is
            newer.
        tag: identifies the state, for `if_match`.
        document: the node's whole answer as a JSON object, with the tag in it.
    """

    state: State
    tag: str
    document: Document = field(compare=False)

    @property
    def value(self) -> Value:
        """The value: any JSON."""
        return self.state.value

    @property
    def generation(self) -> int:
        """Generation of the state. Each write makes the next one."""
        return self.state.generation

    def on(self, host: str) -> "Reading":
        """Return the state as programs on a host read it. That is another one only during a rollout.

        The tag stays if the rollout has ended, and a node of an older version has left the rest of it in the value.
        """
        seen = self.state.on(host)
        if seen is self.state:
            return self
        return self._with(seen, self.tag if self.state.stage is None else seen.tag)

    def without_rollout(self) -> "Reading":
        """Return the state without its rollout. Its tag stays, so that a write may replace the whole state."""
        seen = self.state.without_stage
        return self if seen is self.state else self._with(seen, self.tag)

    def _with(self, state: State, tag: str) -> "Reading":
        return Reading(state, tag, {**self.document, "value": state.whole, "tag": tag})


class HostIdentity:
    """The host whose value a program reads: that of the first node which has answered.

    So the program reads the same value during a rollout, whichever node answers later.

    Attributes:
        host: its name; "" before the first answer.
    """

    def __init__(self) -> None:
        self.host = ""

    def read(self, reading: Reading) -> Reading:
        """Return what a node has answered as programs on this host read it."""
        node = reading.document.get("node")  # missing in answers of older nodes
        if not self.host and isinstance(node, str):
            self.host = node
        return reading.on(self.host)


def decode(body: bytes | str) -> Any:
    """Return the value of a JSON text. NaN and Infinity are no JSON (RFC 8259).

    Raises:
        RemoteProtocolError: the text is no JSON.
    """
    try:
        return json.loads(body, parse_constant=_refuse_constant)
    except (ValueError, RecursionError):
        raise RemoteProtocolError("the answer is not JSON") from None


def reading_of(obj: object, etag: str | None = None) -> Reading:
    """Return the state in a JSON object. The tag comes from the object or, if it has none, from the ETag header.

    Raises:
        RemoteProtocolError: the object has no valid state.
    """
    if not isinstance(obj, dict) or "value" not in obj:
        raise RemoteProtocolError("the answer is no state: a JSON object with value and generation")
    generation, origin, time = obj.get("generation"), obj.get("origin", ""), obj.get("time", 0.0)
    tag = obj.get("tag", (etag or "").removeprefix("W/").strip('"'))
    author, message = obj.get("author", ""), obj.get("message", "")
    if type(generation) is not int or not 0 <= generation <= GENERATION_MAX:
        raise RemoteProtocolError("the answer is no state: its generation is no integer of 63 bits")
    if not isinstance(origin, str) or type(time) not in {int, float} or not math.isfinite(time):
        raise RemoteProtocolError("the answer is no state: its origin or time is of the wrong kind")
    if not isinstance(author, str) or not isinstance(message, str):
        raise RemoteProtocolError("the answer is no state: its author or message is no text")
    if not isinstance(tag, str) or not 0 < len(tag) <= TAG_LENGTH_MAX or not tag.isprintable():
        raise RemoteProtocolError("the answer is no state: it has no tag")
    state = State(Generation(generation), obj["value"], origin, float(time), author, message)
    try:
        state.text  # noqa: B018  # `text` is computed here, so that comparing states cannot fail later
    except (ValueError, RecursionError):
        raise RemoteProtocolError("the answer is no state: its value has no canonical form") from None
    return Reading(state, tag, {**obj, "tag": tag})


def document_of(answer: Response) -> Document:
    """Return the JSON object in an answer with status 200.

    Raises:
        ClientError: the answer has another status. The error is one of `refusal`.
        RemoteProtocolError: the answer is no JSON object.
    """
    if answer.status != 200:
        raise refusal(answer)
    document = decode(answer.body)
    if not isinstance(document, dict):
        raise RemoteProtocolError("the answer is no JSON object")
    return document


def reading(answer: Response) -> Reading:
    """Return the state in an answer with status 200. Raise as `document_of` and `reading_of` do."""
    return reading_of(document_of(answer), answer.etag)


def refusal(answer: Response) -> ClientError:
    """Return the error for an answer whose status is not 200."""
    document = problem_of(answer)
    detail = explanation(answer)
    match answer.status:
        case 412:
            return ConditionFailedError(detail, 412, document)
        case 409 if "winner" in document:
            return OvertakenError(detail, 409, document)
        case 504 if "written" in document:
            return UnconfirmedError(detail, 504, document)
        case _:
            return RefusedError(detail, answer.status, document)


def problem_of(answer: Response) -> Document:
    """Return the problem document (RFC 9457) in an answer; an empty one if there is none."""
    try:
        document = decode(answer.body)
    except RemoteProtocolError:
        return {}
    return document if isinstance(document, dict) else {}


def explanation(answer: Response) -> str:
    """Return the status and the node's explanation on one line."""
    detail = problem_of(answer).get("detail")
    if detail is None and answer.body.lstrip()[:1] == b"<":
        return f"{answer.status} and a web page: this is no node, or a proxy in front of one"
    text = detail if isinstance(detail, str) else answer.body[:DETAIL_SHOWN_MAX].decode("utf-8", "replace").strip()
    line = blanked(text[:DETAIL_SHOWN_MAX])
    return f"{answer.status} {line}".strip()


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(name)
