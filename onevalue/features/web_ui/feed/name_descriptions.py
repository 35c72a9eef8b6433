"""Compare the lists of names in the audiences of two partial flags (descriptions.py)."""

from collections.abc import Iterator

from onevalue.document.paths import Path
from onevalue.document.values import Value
from onevalue.features.web_ui.feed.rule_descriptions import have_words
from onevalue.flags.audiences.conditions import NameList, describe_names
from onevalue.flags.audiences.parents import parents_named_by
from onevalue.flags.audiences.rules import AnyRule
from onevalue.flags.controls import written_audience
from onevalue.flags.flagd.rules import shown
from onevalue.flags.shapes import WITHOUT

NAMES_SHOWN_MAX = 8


def is_readable(inner: Path, flag: Value) -> bool:
    """Return whether a field of an audience is valid. An invalid one has no words, and must not go unmentioned."""
    audience = written_audience(flag, inner[0])
    for condition in audience.written.values():
        # The trail does not say which segments existed, so a list only needs to be readable.
        problem = condition.unreadable if isinstance(condition, NameList) else condition.problems
        if isinstance(condition, AnyRule):
            if not have_words(inner, condition.given):
                return False
        elif problem:
            return False
    return isinstance(audience.entries, dict)


def only_in(flag: Value, other: Value, field: str) -> Iterator[str]:
    """Yield a phrase such as "the users ann, bob" for each part of an audience that the other flag lacks."""
    known_names = written_audience(other, field).written_names()
    for key, names in written_audience(flag, field).written_names().items():
        missing = set(names).difference(known_names.get(key, ()))
        if missing and key != WITHOUT:
            yield names_phrase(key, sorted(missing))


def parent_phrases(before: Value, after: Value) -> Iterator[str]:
    old = parents_named_by(before)
    new = parents_named_by(after)
    yield from (f"added the parent {shown(name)}" for name in new if name not in old)
    yield from (f"removed the parent {shown(name)}" for name in old if name not in new)


def names_phrase(kind: str, names: list[str]) -> str:
    return describe_names(kind, names, NAMES_SHOWN_MAX)
