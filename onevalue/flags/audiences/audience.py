"""Audiences: the users for whom a flag is on, as in `{"percent": 10, "users": {"acme": true}, "plan": {"pro": true}}`.

Any one entry suffices, and an invalid entry matches nobody. An attribute that is a list matches if any element does.
spellings.py reads the entries, and flag_audience.py combines a flag's two audiences.
`Audience.matches` and the JsonLogic of `Audience.tests` select the same users.

flagd's providers disagree about `fractional`: some hash the bucketing string, and others its CBOR encoding. The string
therefore always has 72 characters, so that its CBOR header is "xH" for ASCII users, and the rule prepends that header
if a probe shows that the provider does not.
"""

import hashlib
import json
import re
import struct
from collections.abc import Callable, Iterator, Mapping

from onevalue.common.caching import cached_property
from onevalue.common.escaping import first_few
from onevalue.document.values import Value
from onevalue.flags.audiences.json_logic import any_element_listed, as_text, numbers_among, text_listed
from onevalue.flags.audiences.spellings import BUILT_IN_LISTS, names_of, percent_of, text_of
from onevalue.flags.flagd.rules import PERCENT, shown
from onevalue.flags.shapes import ENABLED_FOR

BUCKETS = 100_000
USER_LENGTH = 64  # number of characters at the end of a user's name that select the bucket
NAMES_SHOWN_MAX = 5

_USER = "targetingKey"
_PROBE: Value = {"fractional": [{"cat": ["probe1"]}, ["xH", 1], ["", 1]]}  # the second bucket if hashed as CBOR
_ATTRIBUTE = re.compile(r"[^.\\$][^.\\]*(\.(?!length\b)[^.\\0-9][^.\\]*)*")  # what all evaluators look up alike
_BOOLEANS = {"true": "True", "True": "true", "false": "False", "False": "false"}  # Python's evaluator capitalizes them
_MASK = 0xFFFFFFFF


def murmur3(data: bytes) -> int:
    state = 0
    blocks = len(data) // 4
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


Convert = Callable[[object], object]
"""Turns an attribute of a program's own type, such as an enum, into one of JSON's."""


def unchanged(attribute: object) -> object:
    return attribute


class _Listing:
    """One entry of an audience, such as `"plan": {"pro": true}`.

    Attributes:
        steps: the attribute's path in the context.
        names: the strings that match.
    """

    def __init__(self, key: str, names: frozenset[str]) -> None:
        self.key = key
        self.steps = [_USER] if key == "users" else key.split(".")
        self.names = names | {_BOOLEANS[name] for name in names & _BOOLEANS.keys()}

    @cached_property
    def _numbers(self) -> set[float]:
        return numbers_among(self.names)

    def accepts(self, attribute: object) -> bool:
        if isinstance(attribute, list):
            return any(map(self._accepts_element, attribute))
        return self._accepts_element(attribute)

    def _accepts_element(self, element: object) -> bool:
        if type(element) is float:
            return element in self._numbers
        return not isinstance(element, list) and text_of(element) in self.names

    @cached_property
    def test(self) -> Value:
        if self.steps == [_USER]:  # OpenFeature defines it as a string
            return self.short_test
        return any_element_listed(".".join(self.steps), self.names)

    @cached_property
    def short_test(self) -> Value:
        return text_listed(".".join(self.steps), self.names)


class Audience:
    """A flag's `enabled_for` or `disabled_for`, or a segment.

    Args:
        name: the name of the flag or segment. It seeds the percentage, so that different flags select different users.
        segments: the segments that `entries` names and that exist. None for a segment, which cannot name others.
        is_exclusion: whether this is a `disabled_for`, which has no percentage.
    """

    def __init__(
        self, entries: Value, name: str, segments: Mapping[str, "Audience"] | None = None, *, is_exclusion: bool = False
    ) -> None:
        self.entries = entries
        self.percent: float = 0
        self.lists: dict[str, frozenset[str]] = {}  # by attribute, or "users"
        self.segments: dict[str, Audience] = {}
        self.problems: list[str] = []
        self._name = name
        if isinstance(entries, dict):
            for key, given in sorted(entries.items()):
                if key == "percent":
                    self.problems += self._add_percent(given, is_exclusion=is_exclusion)
                else:
                    self.problems += self._add_list(key, given, segments)
        else:
            example = '{"users": ["ann"]}' if is_exclusion or isinstance(entries, list) else '{"percent": 10}'
            self.problems.append(f"an audience must be an object such as {example}")
        self._share = round(self.percent * BUCKETS / PERCENT)
        self._listings = [_Listing(key, names) for key, names in self.lists.items()]

    @cached_property
    def _seed(self) -> str:
        return hashlib.sha256(self._name.encode()).hexdigest()[:8]

    def _add_percent(self, given: Value, *, is_exclusion: bool) -> Iterator[str]:
        percent = percent_of(given)
        if is_exclusion:
            yield f"percent belongs in {ENABLED_FOR}"
        elif percent is None:
            written = f'"{shown(given)}"' if isinstance(given, str) and given else shown(given)
            yield f'percent is {written}, but must be from 0 to 100, as in 10 or "10%"'
        else:
            self.percent = percent

    def _add_list(self, key: str, given: Value, segments: Mapping[str, "Audience"] | None) -> Iterator[str]:
        if not _ATTRIBUTE.fullmatch(key):
            yield f"{shown(key)} cannot be the name of an attribute"
            return
        names, problem = names_of(key, given)
        if problem:
            yield problem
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
                yield from (f"segment {shown(name)}: {problem}" for problem in segments[name].problems[:1])
            else:
                yield f"segment {shown(name)} does not exist"

    def matches(self, user: object, attributes: Mapping[str, object], convert: Convert = unchanged) -> bool:
        """Return whether a user is in the audience. Numbers match as strings."""
        user = user if type(user) is str else text_of(user)
        if self._share and self._is_in_share(user):
            return True
        if self._listings and self._listed_in(user, attributes, convert):
            return True
        if not self.segments:
            return False
        return any(segment.matches(user, attributes, convert) for segment in self.segments.values())

    def reason(self, user: object, attributes: Mapping[str, object]) -> str | None:
        if key := self._listed_in(text_of(user), attributes, unchanged):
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

    def _listed_in(self, user: str, attributes: Mapping[str, object], convert: Convert) -> str | None:
        for listing in self._listings:
            steps = listing.steps
            found = user if steps[0] == _USER else attributes.get(steps[0])
            for step in steps[1:]:
                found = found.get(step) if isinstance(found, Mapping) else None
            is_listed = found in listing.names if type(found) is str else listing.accepts(convert(found))
            if is_listed:
                return listing.key
        return None

    @property
    def is_everyone(self) -> bool:
        return self._share == BUCKETS or any(segment.is_everyone for segment in self.segments.values())

    @property
    def is_nobody(self) -> bool:
        return not self._share and not self._listings and all(segment.is_nobody for segment in self.segments.values())

    @cached_property
    def tests(self) -> list[Value]:
        """The audience as JsonLogic rules, any one of which suffices."""
        inherited = [test for segment in self.segments.values() for test in segment.tests]
        return [*(listing.test for listing in self._listings), *self._percent_tests(), *inherited]

    @cached_property
    def short_tests(self) -> list[Value]:
        """Like `tests`, for a flag that has no room for those. Providers agree on these only for string attributes."""
        inherited = [test for segment in self.segments.values() for test in segment.short_tests]
        return [*(listing.short_test for listing in self._listings), *self._percent_tests(), *inherited]

    def _percent_tests(self) -> list[Value]:
        if not self._share:
            return []
        user: Value = {"substr": [{"cat": ["." * USER_LENGTH, {"var": _USER}]}, -USER_LENGTH]}
        buckets: list[Value] = [["in", self._share], ["out", BUCKETS - self._share]]
        bucket: Value = {"fractional": [{"cat": [_PROBE, self._seed, user]}, *buckets]}
        return [{"and": [as_text(_USER), {"==": [bucket, "in"]}]}]

    @cached_property
    def short_size(self) -> int:
        return _size_of(self.short_tests)

    @cached_property
    def extra_size(self) -> int:
        """How many bytes longer `tests` is than `short_tests`. Each segment is measured once, for all its flags."""
        return self.own_extra_size + sum(segment.extra_size for segment in self.segments.values())

    @property
    def own_short_size(self) -> int:
        """`short_size` without the segments."""
        return _size_of([*(listing.short_test for listing in self._listings), *self._percent_tests()])

    @cached_property
    def own_extra_size(self) -> int:
        """`extra_size` without the segments."""
        return sum(_size_of(listing.test) - _size_of(listing.short_test) for listing in self._listings)

    def describe(self) -> str:
        """Return a phrase such as "25% of users, and the user acme"."""
        parts = [f"{self.percent:g}% of users"] if self.percent else []
        for key, names in self._named():
            listed = first_few([*map(shown, sorted(names))], NAMES_SHOWN_MAX)
            if key in BUILT_IN_LISTS:
                parts.append(f"the {_noun(key, len(names))} {listed}")
            else:
                parts.append(f"users with {shown(key)} {listed}")
        return ", and ".join(parts) or "nobody"

    def summary(self) -> str:
        """Return a label such as "25% + 2 users"."""
        parts = [f"{self.percent:g}%"] if self.percent else []
        for key, names in self._named():
            if key in BUILT_IN_LISTS:
                parts.append(f"{len(names)} {_noun(key, len(names))}")
            else:
                parts.append(shown(key))
        return " + ".join(parts) or "nobody"

    def _named(self) -> list[tuple[str, frozenset[str]]]:
        named = {"users": frozenset[str](), "segments": frozenset(self.segments), **self.lists}
        return [(key, names) for key, names in named.items() if names]


def _noun(plural: str, count: int) -> str:
    return plural[:-1] if count == 1 else plural


def _cbor_header(size: int) -> bytes:
    return b"y" + size.to_bytes(2, "big") if size >> 8 else b"x%c" % size


def _size_of(rule: Value) -> int:
    return len(json.dumps(rule, separators=(",", ":")))
