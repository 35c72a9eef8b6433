"""A state: a value, its place in the order of all states, and who wrote it when and why.

States are totally ordered (docs/crdt.md), and each has a tag as its name.
"""

import json
import re
from dataclasses import dataclass, replace
from typing import TypedDict, TypeGuard, Unpack

from onevalue.common.caching import cached_property
from onevalue.common.errors import RemoteProtocolError
from onevalue.common.types import Generation
from onevalue.document.values import (
    VALUE_DEPTH_MAX,
    VALUE_SIZE_MAX,
    Value,
    canonical,
    is_deeper,
    is_integer,
    object_text,
    require_length,
    tag_of,
)
from onevalue.store.crdt.causal import CausalContext
from onevalue.store.crdt.causal_parser import context_from_json
from onevalue.store.stage import Stage, plain, stage_of

GENERATION_MAX = Generation(2**63 - 1)

ERA_SIZE = 10**12
"""Generations of an era. So each state of a later era is larger than all of the era before, on all nodes.

Every second era is strict: voters decide its writes (docs/strict.md). A cluster without voters stays in era 0.
"""

ORIGIN_LENGTH_MAX = 256
"""Characters of a state's origin."""

AUTHOR_SIZE_MAX = 64
"""Bytes of the name of the person or program that wrote a state."""

MESSAGE_SIZE_MAX = 200
"""Bytes of the reason that the author gave."""

CONTEXT_NAMES = ("context", "past")
"""See `State.context_name`."""

_VALUE_PROPERTIES = frozenset(("value", "stage", "value_tag"))
"""The cached properties besides `text` that depend on the value alone."""

_TAG = re.compile(r"(0|[1-9][0-9]{0,18})-[0-9a-f]{16}")


def shortened(text: str, size_max: int) -> str:
    """Return the first `size_max` bytes of a text, without half a character."""
    return text.encode(errors="replace")[:size_max].decode(errors="ignore")


def author_named(text: str) -> str:
    """Return a text as the author of a state: its first AUTHOR_SIZE_MAX bytes."""
    return shortened(text, AUTHOR_SIZE_MAX)


class Metadata(TypedDict, total=False):
    """What a state has besides its value."""

    generation: Generation
    origin: str
    time: float
    author: str
    message: str
    context: CausalContext | None


@dataclass(frozen=True, eq=False)
class State:
    """A value and its generation. All else is for people, and does not count when states are compared.

    Attributes:
        generation: number of writes that led to this state, 0 .. 2**63-1.
        whole: any JSON value within the bounds of document/values.py, with the stage that is under way.
        origin: name of the node that took the write, "" if unknown.
        time: seconds since 1970 by the wall clock of the origin, 0.0 if unknown.
        author: who wrote the value, "" if unknown.
        message: why, "" if the author did not say.
        context: what led to the state; None if an older version has written or sent it, or voters have decided it.
    """

    generation: Generation
    whole: Value
    origin: str = ""
    time: float = 0.0
    author: str = ""
    message: str = ""
    context: CausalContext | None = None

    @cached_property
    def value(self) -> Value:
        """What hosts read that are in no stage."""
        return plain(self.whole)

    @cached_property
    def stage(self) -> Stage | None:
        """The stage that is under way; None without one."""
        return stage_of(self.whole)

    @property
    def newest(self) -> Value:
        """The value that hosts of the stage read. Without a stage that is `value`."""
        return self.value if self.stage is None else dict(self.stage.next)

    def on(self, host: str) -> "State":
        """Return the state as programs on a host read it. Without a stage that is the state itself.

        During a stage its tag is that of no state. So a program that changes what it reads, and writes under the
        condition of this tag, is refused, and cannot give the new value to all hosts.
        """
        return replace(self, whole=self.newest) if self.stage and host in self.stage.on else self.without_stage

    @property
    def without_stage(self) -> "State":
        """The state as hosts read it that are in no stage."""
        return self if self.value is self.whole else replace(self, whole=self.value)

    @cached_property
    def order(self) -> tuple[int, int, int, bytes]:
        """The key by which states are ordered: generation; then integers by size; then all else by canonical JSON."""
        if isinstance(self.whole, int) and not isinstance(self.whole, bool):
            return (self.generation, 0, self.whole, b"")
        return (self.generation, 1, 0, self.text)

    @cached_property
    def text(self) -> bytes:
        """The canonical JSON of the whole value."""
        return canonical(self.whole)

    @cached_property
    def facts_text(self) -> bytes:
        """The facts and the tag as members of a JSON object, without its brackets, for answers."""
        return json.dumps({**self.facts(), "tag": self.tag})[1:-1].encode()

    @property
    def json(self) -> bytes:
        """The canonical JSON of the state, made from the cached text of the value. `state_from_json` reads it back."""
        return object_text(self.texts)

    @property
    def json_with_context(self) -> bytes:
        """The same with the past, for other nodes."""
        return object_text(self.texts | ({} if self.context is None else {self.context_name: self.context_text}))

    @property
    def context_name(self) -> str:
        """The name of the context's field and table. Release 0.2 only reads `past`, so it ignores a deep context."""
        return "context" if self.context is not None and self.context.is_deep else "past"

    @property
    def texts(self) -> dict[str, bytes]:
        """The members of that JSON object, each as its canonical text."""
        return {"value": self.text, **{name: canonical(each) for name, each in self.facts().items()}}

    @property
    def era(self) -> int:
        """The number of the era in which it was written."""
        return self.generation // ERA_SIZE

    @property
    def is_strict(self) -> bool:
        """Whether voters have decided it, so that only they may decide what follows."""
        return self.era % 2 == 1

    @property
    def count(self) -> int:
        """The number of writes that led to this state, in all eras. A new era begins with the count of the last one."""
        return self.generation % ERA_SIZE

    def in_next_strict_era(self) -> "State":
        """Return the state with which the next strict era begins: the same value, after as many writes."""
        begin = (self.era + 1 + self.era % 2) * ERA_SIZE
        return self.changed(generation=Generation(begin + self.count), context=None)

    def in_next_open_era(self) -> "State":
        """Return the state with which a cluster goes on that has forgotten its voters."""
        begin = (self.era + 2 - self.era % 2) * ERA_SIZE
        return self.changed(generation=Generation(begin + self.count), context=None)

    @property
    def is_merged(self) -> bool:
        """Whether it was made of two. Then `origin`, `time` and `author` are those of the newest change in it."""
        context = self.context
        return (
            context is not None
            and context.versions_floor < self.generation
            and self.generation not in context.versions.values()
        )

    @property
    def is_integer(self) -> bool:
        """Whether the original program could hold the value too."""
        return is_integer(self.whole)

    @cached_property
    def tag(self) -> str:
        """The name of the state, for example `7-6b86b273ff34fce1`: generation, dash, `value_tag`. It is the ETag."""
        return f"{self.generation}-{self.value_tag}"

    @cached_property
    def context_text(self) -> bytes:
        """The canonical JSON of the past; b"" without one."""
        return b"" if self.context is None else self.context.encoded()

    @cached_property
    def digest(self) -> str:
        """The name of state and past together; "" without a past. Two states may have one tag, and two pasts."""
        return "" if self.context is None else self.context.digest(self.tag)

    @cached_property
    def value_tag(self) -> str:
        """The tag of the value alone."""
        return tag_of(self.text)

    def __eq__(self, other: object) -> bool:
        return self.order == other.order if isinstance(other, State) else NotImplemented

    def __hash__(self) -> int:
        return hash(self.order)

    def __lt__(self, other: "State") -> bool:
        return self.order < other.order

    def __le__(self, other: "State") -> bool:
        return self.order <= other.order

    def changed(self, **changes: Unpack[Metadata]) -> "State":
        """Return a copy with other metadata. It shares the serialized value and its hash."""
        state, cached = replace(self, **changes), vars(self)
        vars(state).update({name: cached[name] for name in _VALUE_PROPERTIES if name in cached}, text=self.text)
        return state

    def with_value(self, whole: Value, text: bytes | None) -> "State":
        """Return the state with another value. `text` is its canonical JSON, if the caller already has that."""
        state = replace(self, whole=whole)
        if text is not None:
            vars(state)["text"] = text
        return state

    def to_json(self) -> dict[str, Value]:
        """Return the state as a JSON object."""
        return {"value": self.whole, **self.facts()}

    def facts(self) -> dict[str, Value]:
        """Return all but the value, as members of a JSON object. Author and message are missing if unknown."""
        facts: dict[str, Value] = {"generation": self.generation, "origin": self.origin, "time": self.time}
        if self.author:
            facts["author"] = self.author
        if self.message:
            facts["message"] = self.message
        return facts


def with_context(state: State) -> State:
    """Return a state that has a context. One without counts as containing all writes up to its generation."""
    if state.context is not None or state.is_strict:
        return state
    return state.changed(context=CausalContext(versions_floor=state.generation, stamps_floor=state.generation))


def context_of(state: State) -> CausalContext:
    """Return the context that `with_context` gives a state; an empty one in a strict cluster."""
    context = with_context(state).context
    return CausalContext() if context is None else context


def state_from_json(obj: object) -> State:
    """Read the JSON object of a state that another node sent.

    Args:
        obj: from `document.values.parse_json`.

    Raises:
        RemoteProtocolError: `obj` is no object, or a field is missing, has the wrong type or is out of range.
    """
    if not isinstance(obj, dict):
        raise RemoteProtocolError("a state is a JSON object with generation and value")
    generation, value = obj.get("generation"), obj.get("value")
    origin, time = obj.get("origin", ""), obj.get("time", 0.0)
    author, message = obj.get("author", ""), obj.get("message", "")
    if not is_integer(generation) or not 0 <= generation <= GENERATION_MAX:
        raise RemoteProtocolError(f"generation must be an integer from 0 to {GENERATION_MAX}")
    if "value" not in obj:
        raise RemoteProtocolError("a state has a value")
    if not is_text(origin, ORIGIN_LENGTH_MAX):
        raise RemoteProtocolError(f"origin must be a text of at most {ORIGIN_LENGTH_MAX} characters")
    if not (is_text(author, AUTHOR_SIZE_MAX) and is_text(message, MESSAGE_SIZE_MAX)):
        raise RemoteProtocolError(
            f"author and message must be texts of at most {AUTHOR_SIZE_MAX} and {MESSAGE_SIZE_MAX} characters"
        )
    if isinstance(time, bool) or not isinstance(time, int | float) or not 0 <= time < 2**53:
        raise RemoteProtocolError("time must be a number of seconds since 1970")
    context = next((context_from_json(obj[name]) for name in CONTEXT_NAMES if name in obj), None)
    state = State(Generation(generation), value, origin, float(time), author, message, context)
    require_length(state.text, VALUE_SIZE_MAX)
    if is_deeper(state.text, VALUE_DEPTH_MAX):
        raise RemoteProtocolError(f"a value has at most {VALUE_DEPTH_MAX} arrays and objects in each other")
    return state


def generation_of(tag: object) -> Generation:
    """Return the generation that the tag of a state begins with.

    Raises:
        RemoteProtocolError: `tag` is no tag.
    """
    found = _TAG.fullmatch(tag) if isinstance(tag, str) else None
    if found is None or int(found[1]) > GENERATION_MAX:
        raise RemoteProtocolError("a tag is a generation, a dash and 16 hex digits in lower case")
    return Generation(int(found[1]))


def is_text(obj: object, length_max: int) -> TypeGuard[str]:
    """Return whether `obj` is a text of at most `length_max` characters that UTF-8 can encode.

    JSON can spell half a surrogate pair, which UTF-8 cannot.
    """
    if not isinstance(obj, str) or len(obj) > length_max:
        return False
    try:
        obj.encode()
    except UnicodeEncodeError:
        return False
    return True
