"""Audiences: the users for whom a flag is on, as in `{"percent": 10, "users": {"acme": true}, "plan": {"pro": true}}`.

Any one entry suffices, and an invalid entry matches nobody. `Audience.matches` and the JsonLogic of `Audience.tests`
select the same users.

flagd's providers disagree about `fractional`: some hash the bucketing string, and others its CBOR encoding. The string
therefore always has 72 characters, so that its CBOR header is "xH" for ASCII users, and the rule prepends that header
if a probe shows that the provider does not.
"""

import hashlib
import json
import re
import struct
from collections.abc import Callable, Iterator, Mapping
from typing import TypeGuard

from onevalue.common.caching import cached_property
from onevalue.common.escaping import first_few
from onevalue.document.flag_rules import PERCENT, shown
from onevalue.document.values import Value

BUCKETS = 100_000
USER_LENGTH = 64  # number of characters at the end of a user's name that select the bucket
NAMES_SHOWN_MAX = 5

_USER = "targetingKey"
_PROBE: Value = {"fractional": [{"cat": ["probe1"]}, ["xH", 1], ["", 1]]}  # the second bucket if hashed as CBOR
_ATTRIBUTE = re.compile(r"[^.\\$][^.\\]*(\.(?!length\b)[^.\\0-9][^.\\]*)*")  # what all evaluators look up alike
_BOOLEANS = {"true": "True", "True": "true", "false": "False", "False": "false"}  # Python's evaluator capitalizes them
_MASK = 0xFFFFFFFF


def murmur3(data: bytes) -> int:
    state, blocks = 0, len(data) // 4
    for block in struct.unpack_from(f"<{blocks}I", data):
        mixed = block * 0xCC9E2D51 & _MASK
        state ^= (mixed << 15 | mixed >> 17) * 0x1B873593 & _MASK
        state = (state << 13 | state >> 19) * 5 + 0xE6546B64 & _MASK
    mixed = int.from_bytes(data[4 * blocks :], "little") * 0xCC9E2D51 & _MASK
    state ^= (mixed << 15 | mixed >> 17) * 0x1B873593 & _MASK ^ len(data)
    state = (state ^ state >> 16) * 0x85EBCA6B & _MASK
    state = (state ^ state >> 13) * 0xC2B2AE35 & _MASK
    return state ^ state >> 16


_hash: Callable[[bytes], int]
try:
    from mmh3 import hash as _hash  # signed
except ImportError:
    _hash = murmur3


def is_audience_flag(item: object) -> TypeGuard[dict[str, Value]]:
    return isinstance(item, dict) and "enabled_for" in item


class Audience:
    """A flag's `enabled_for`, or a segment.

    Args:
        name: the name of the flag or segment. It seeds the percentage, so that different flags select different users.
        segments: the segments that `entries` names and that exist. None for a segment, which cannot name others.
    """

    def __init__(self, entries: Value, name: str, segments: Mapping[str, "Audience"] | None = None) -> None:
        self.entries = entries
        self.percent: float = 0
        self.lists: dict[str, frozenset[str]] = {}  # by attribute, or "users"
        self.segments: dict[str, Audience] = {}
        self.problems: list[str] = (
            [] if isinstance(entries, dict) else ['an audience must be an object such as {"percent": 10}']
        )
        for key, given in sorted(entries.items()) if isinstance(entries, dict) else ():
            self.problems += self._add(key, given, segments)
        self._seed = hashlib.sha256(name.encode()).hexdigest()[:8]
        self._share = round(self.percent * BUCKETS / PERCENT)
        self._checks = [  # the entry, its attribute's path in the context, and the values that match
            (key, [_USER] if key == "users" else key.split("."), names | {_BOOLEANS.get(each, each) for each in names})
            for key, names in self.lists.items()
        ]

    def _add(self, key: str, given: Value, segments: Mapping[str, "Audience"] | None) -> Iterator[str]:
        if key == "percent":
            if isinstance(given, int | float) and not isinstance(given, bool) and 0 <= given <= PERCENT:
                self.percent = given
            else:
                yield "percent must be a number from 0 to 100"
        elif not isinstance(given, dict):
            yield f'{shown(key)} must be an object such as {{"name": true}}'
        elif not _ATTRIBUTE.fullmatch(key):
            yield f"{shown(key)} cannot be the name of an attribute"
        else:
            wrong = sorted(name for name, listed in given.items() if not name or not isinstance(listed, bool))
            yield from (f"{shown(key)}.{shown(name)} must have a name, and be true or false" for name in wrong[:1])
            names = frozenset(name for name, listed in given.items() if name and listed is True)
            if key == "segments":
                yield from self._add_segments(sorted(names), segments)
            elif names:
                self.lists[key] = names

    def _add_segments(self, names: list[str], segments: Mapping[str, "Audience"] | None) -> Iterator[str]:
        for name in names:
            if segments is None:
                yield "a segment cannot contain segments"
            elif name in segments:
                self.segments[name] = segments[name]
                yield from (f"segment {shown(name)}: {each}" for each in segments[name].problems[:1])
            else:
                yield f"segment {shown(name)} does not exist"

    def matches(self, user: object, attributes: Mapping[str, object]) -> bool:
        """Return whether a user is in the audience. Numbers match as strings."""
        user = user if type(user) is str else text_of(user)
        if self._share and self._is_in_share(user):
            return True
        if self._checks and self._listed_in(user, attributes):
            return True
        return bool(self.segments) and any(each.matches(user, attributes) for each in self.segments.values())

    def reason(self, user: object, attributes: Mapping[str, object]) -> str | None:
        if key := self._listed_in(text_of(user), attributes):
            return "the user is listed" if key == "users" else f"the {shown(key)} is listed"
        for name, segment in self.segments.items():
            if segment.matches(user, attributes):
                return f"in the segment {shown(name)}"
        if self._share == BUCKETS:
            return "on for everyone"
        return f"in the first {self.percent:g}%" if self._is_in_share(text_of(user)) else None

    def _is_in_share(self, user: str) -> bool:
        if not user:
            return self._share == BUCKETS
        text = (self._seed + user[-USER_LENGTH:].rjust(USER_LENGTH, ".")).encode("utf-8", "replace")
        encoded = b"xH" + text if user.isascii() else _cbor_header(len(text)) + text
        return (_hash(encoded) & _MASK) * BUCKETS >> 32 < self._share

    def _listed_in(self, user: str, attributes: Mapping[str, object]) -> str | None:
        for key, steps, names in self._checks:
            found = user if steps[0] == _USER else attributes.get(steps[0])
            for step in steps[1:]:
                found = found.get(step) if isinstance(found, Mapping) else None
            if (found if type(found) is str else text_of(found)) in names:
                return key
        return None

    @property
    def is_everyone(self) -> bool:
        return self._share == BUCKETS or any(each.is_everyone for each in self.segments.values())

    @cached_property
    def tests(self) -> list[Value]:
        """The audience as JsonLogic rules, any one of which suffices."""
        tests: list[Value] = [{"in": [_as_text(".".join(steps)), [*sorted(names)]]} for _, steps, names in self._checks]
        if self._share:
            user: Value = {"substr": [{"cat": ["." * USER_LENGTH, {"var": _USER}]}, -USER_LENGTH]}
            buckets: list[Value] = [["in", self._share], ["out", BUCKETS - self._share]]
            bucket: Value = {"fractional": [{"cat": [_PROBE, self._seed, user]}, *buckets]}
            tests.append({"and": [_as_text(_USER), {"==": [bucket, "in"]}]})
        return tests + [test for each in self.segments.values() for test in each.tests]

    @cached_property
    def size(self) -> int:
        return len(json.dumps(self.tests, separators=(",", ":")))

    def describe(self) -> str:
        """Return a phrase such as "25% of users, and the user acme"."""
        parts = [f"{self.percent:g}% of users"] if self.percent else []
        for key, names in self._named():
            listed = first_few([*map(shown, sorted(names))], NAMES_SHOWN_MAX)
            is_noun = key in {"users", "segments"}
            parts.append(f"the {_noun(key, len(names))} {listed}" if is_noun else f"users with {shown(key)} {listed}")
        return ", and ".join(parts) or "nobody"

    def summary(self) -> str:
        """Return a label such as "25% + 2 users"."""
        parts = [f"{self.percent:g}%"] if self.percent else []
        for key, names in self._named():
            parts.append(f"{len(names)} {_noun(key, len(names))}" if key in {"users", "segments"} else shown(key))
        return " + ".join(parts) or "nobody"

    def _named(self) -> list[tuple[str, frozenset[str]]]:
        named = {"users": frozenset[str](), "segments": frozenset(self.segments), **self.lists}
        return [(key, names) for key, names in named.items() if names]


def _noun(plural: str, count: int) -> str:
    return plural[:-1] if count == 1 else plural


def _cbor_header(size: int) -> bytes:
    return b"y" + size.to_bytes(2, "big") if size >> 8 else b"x%c" % size


def _as_text(attribute: str) -> Value:
    return {"cat": [{"var": [attribute, ""]}]}


def text_of(value: object) -> str:
    """Convert an attribute to a string as `_as_text` does in Python's evaluator."""
    if isinstance(value, list):
        return ",".join(map(text_of, value))
    return "" if value is None else f"{value:.15g}" if isinstance(value, float) else str(value)
