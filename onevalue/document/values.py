"""Read JSON strictly, and write the one canonical JSON text of a value.

Two programs may read `{"a": 1, "a": 2}` as two different values. So the reader refuses all such JSON: repeated names,
NaN and infinities, numbers beyond 64 bits, halves of surrogate pairs (RFC 8259, 4 and 6; RFC 7493).
"""

import hashlib
import json
import marshal
import re
from collections.abc import Mapping
from contextlib import suppress
from itertools import accumulate
from math import isfinite
from typing import NoReturn, TypeAlias, TypeGuard

from onevalue.common.errors import NoJsonError, RemoteProtocolError, TooLargeError
from onevalue.common.text_files import utf8_of

Value: TypeAlias = "None | bool | int | float | str | list[Value] | dict[str, Value]"

VALUE_MIN = -(2**63)
VALUE_MAX = 2**63 - 1
"""Larger integers are refused: most programs would read another number. Write them as a text."""

VALUE_SIZE_MAX = 128 * 1024
"""Bytes of canonical JSON of a value that other nodes may send, and so the largest `--value-size-max`."""

VALUE_SIZE_DEFAULT = 64 * 1024
"""Default of `--value-size-max`: bytes of canonical JSON of a value that clients may write at this node."""

TEXT_SIZE_MAX = 4 * VALUE_SIZE_MAX
"""Bytes of a text in which a client may spell a value: with indentation, and with six bytes for each letter."""

VALUE_DEPTH_MAX = 64
"""How deep arrays and objects may be nested."""

NAME_SHOWN_MAX = 40
"""Characters of a name in an object that an error quotes."""

AS_TEXT = "write it as a text"
"""What to do with a number that many programs would read as another one."""

_INTEGER_LENGTH_MAX = 20  # digits and sign of 64 bits
_TEXTS = re.compile(rb'"[^"\\]*(?:\\.[^"\\]*)*"', re.DOTALL)
_SURROGATE = re.compile(rb"\\u[dD][89a-fA-F]")
_BLANKS = b" \t\r\n"
_TEXT_OR_BLANKS = re.compile(r'("[^"\\]*(?:\\.[^"\\]*)*(?:"|\\?\Z))|[^\S \t\r\n]+|[\u200b\u2060\ufeff]+', re.DOTALL)
_NO_BRACKETS = bytes(each for each in range(256) if each not in b"[]{}")
_ONE_KIND = bytes.maketrans(b"{}", b"[]")


def canonical(value: Value) -> bytes:
    """Return the canonical JSON of a value: sorted keys, no white space, UTF-8."""
    return _ENCODER.encode(value).encode()


def is_same(one: Value, other: Value) -> bool:
    """Return whether two values have the same canonical JSON. For Python's `==`, 0 is 0.0 and false, too."""
    # marshal takes a fifth of the time of `canonical`, but minds the order of members.
    return one is other or (
        one == other and (marshal.dumps(one, 2) == marshal.dumps(other, 2) or canonical(one) == canonical(other))
    )


def object_text(members: Mapping[str, bytes]) -> bytes:
    """Return the canonical JSON of an object, given the canonical JSON of each member."""
    return b"{" + b",".join(canonical(name) + b":" + members[name] for name in sorted(members)) + b"}"


def tag_of(text: bytes) -> str:
    """Return the tag of a value: the first 16 hex digits of SHA-256 of its canonical JSON."""
    return hashlib.sha256(text).hexdigest()[:16]


def is_deeper(text: bytes, depth_max: int) -> bool:
    """Return whether arrays and objects are nested more than `depth_max` deep in a JSON text, without recursion.

    For a text that is no JSON the answer may be True at `depth_max` already.
    """
    if text.count(b"[") + text.count(b"{") <= depth_max:
        return False
    brackets = _TEXTS.sub(b"", text).translate(_ONE_KIND, _NO_BRACKETS)
    between = brackets.split(b"[]")  # an innermost pair is one deeper than the text before it
    return bool(brackets) and max(accumulate(2 * each.count(b"[") - len(each) for each in between)) >= depth_max


def is_integer(value: object) -> TypeGuard[int]:
    """Return whether a value is an integer in JSON, which `True` and 1.0 are not."""
    return isinstance(value, int) and not isinstance(value, bool)


def parse_json(text: bytes, depth_max: int = VALUE_DEPTH_MAX) -> Value:
    """Read a JSON text, also as Notepad and PowerShell save it (`utf8_of`).

    Raises:
        NoJsonError: the text is no strict JSON. The message names the line and the mistake.
        RemoteProtocolError: it is nested more than `depth_max` deep.
    """
    try:
        text = utf8_of(text)
        if is_deeper(text, depth_max):
            raise RemoteProtocolError(f"JSON more than {depth_max} deep")
        value = _decoded(text.decode())
        if _SURROGATE.search(text):
            canonical(value)  # raises for half of a pair, which only escapes can spell
    except UnicodeDecodeError as error:
        raise _in_no_encoding(error) from None
    except UnicodeEncodeError:
        raise NoJsonError("half a surrogate pair") from None
    except RecursionError:  # `is_deeper` can miss brackets in a text that is no JSON
        raise RemoteProtocolError(f"JSON more than {depth_max} deep") from None
    return value


def _decoded(text: str) -> Value:
    """Return the value of a JSON text. Blanks that only web pages and word processors write count as blanks."""
    try:
        found: Value = _DECODER.decode(text)
    except (json.JSONDecodeError, _UnfitError) as error:
        plain = _TEXT_OR_BLANKS.sub(lambda part: part[1] or " " * len(part[0]), text)
        if isinstance(error, json.JSONDecodeError) and plain != text:
            return _decoded(plain)
        from onevalue.document import syntax_errors  # noqa: PLC0415  # `onevalue get` must start quickly

        if isinstance(error, json.JSONDecodeError):
            raise syntax_errors.no_json(text, error) from None
        raise syntax_errors.unfit(text, error.what, token=error.token, name=error.name) from None
    return found


def _in_no_encoding(error: UnicodeDecodeError) -> NoJsonError:
    before, lines = error.object[: error.start], error.object.count(b"\n")
    line = before.count(b"\n") + 1 if lines else None
    return NoJsonError(f"no UTF-8 at byte {error.start}: save the text as UTF-8", line)


def parse_value(text: bytes, size_max: int) -> Value:
    """Read a value that a client wants to write.

    Raises:
        TooLargeError: the canonical JSON of the value has more than `size_max` bytes.
        RemoteProtocolError: as in `parse_json`.
    """
    refuse_far_too_large(text, size_max)
    value = parse_json(text)
    require_size(value, size_max)
    return value


def refuse_far_too_large(text: bytes, size_max: int) -> None:
    """Raise TooLargeError if a JSON text is so long that its value must have more than `size_max` bytes.

    Call this before `parse_json`: a text without blanks takes half a second a megabyte to read.
    """
    if len(text) <= 2 * size_max:
        return
    with suppress(UnicodeDecodeError):  # which `parse_json` reports
        text = utf8_of(text)
    if len(text.translate(None, _BLANKS)) - 5 * text.count(b"\\u") > 2 * size_max:
        raise TooLargeError(f"a value has at most {size_max} bytes of canonical JSON, and this one has more")


def require_size(value: Value, size_max: int) -> None:
    """Raise TooLargeError if the canonical JSON of the value has more than `size_max` bytes."""
    require_length(canonical(value), size_max)


def require_length(text: bytes, size_max: int) -> None:
    """Raise TooLargeError if this canonical JSON of a value has more than `size_max` bytes."""
    if len(text) > size_max:
        raise TooLargeError(f"a value has at most {size_max} bytes of canonical JSON, not {len(text)}")


def bare_text(value: Value) -> bytes:
    """Return a value for programs that expect texts: a text without quotes, all else as canonical JSON."""
    return value.encode() if isinstance(value, str) else canonical(value)


def _object(pairs: list[tuple[str, Value]]) -> dict[str, Value]:
    found = dict(pairs)
    if len(found) < len(pairs):
        seen: set[str] = set()
        for name, _ in pairs:
            if name in seen:
                what = f"an object has {json.dumps(name[:NAME_SHOWN_MAX], ensure_ascii=False)} twice"
                raise _UnfitError(what, name=name)
            seen.add(name)
    return found


def _integer(text: str) -> int:
    number = int(text) if len(text) <= _INTEGER_LENGTH_MAX else VALUE_MAX + 1
    if not VALUE_MIN <= number <= VALUE_MAX:
        raise _UnfitError(f"an integer must be from {VALUE_MIN} to {VALUE_MAX}; {AS_TEXT}", token=text)
    return number


def _float(text: str) -> float:
    number = float(text)
    if not isfinite(number):
        raise _UnfitError(f"a number is too large for 64 bits of floating point; {AS_TEXT}", token=text)
    return number


def _constant(text: str) -> NoReturn:
    raise _UnfitError(f"JSON has no {text}: write null, or a text in quotes", token=text)


class _UnfitError(Exception):
    """Python reads the text, and another program might read it differently.

    Attributes:
        what: the mistake.
        token: the number or word in question; "" if it is a name.
        name: the name that an object has twice.
    """

    def __init__(self, what: str, *, token: str = "", name: str = "") -> None:
        super().__init__(what)
        self.what = what
        self.token = token
        self.name = name


_DECODER = json.JSONDecoder(object_pairs_hook=_object, parse_int=_integer, parse_float=_float, parse_constant=_constant)
_ENCODER = json.JSONEncoder(sort_keys=True, separators=(",", ":"), ensure_ascii=False, allow_nan=False)
