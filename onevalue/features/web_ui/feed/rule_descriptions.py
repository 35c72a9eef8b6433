"""Say what a write did to rules. The audit trail has only the changed entries of a rule, so these may be partial."""

from collections.abc import Container, Iterator
from typing import Any

from onevalue.document.paths import Path, find, is_within
from onevalue.document.values import Value
from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.comparisons import COMPARISONS
from onevalue.flags.audiences.conditions import ParseContext
from onevalue.flags.audiences.rules import Rule
from onevalue.flags.audiences.spellings import names_of, percent_of
from onevalue.flags.flagd.rules import shown
from onevalue.flags.generated_names import is_generated_rule_name
from onevalue.flags.shapes import DISABLED_FOR, ENABLED_FOR, PERCENT_BY, RULES, rules_in

_ENTRY_DEPTH = 4  # as in enabled_for.rules.germany.plan


def have_words(inner: Path, rules: Value) -> bool:
    """Return whether the change of a flag's field can be described. `rules` has only that field."""
    if not isinstance(rules, dict) or not all(step in COMPARISONS for step in inner[_ENTRY_DEPTH:]):
        return False  # one name of a list says nothing about the others
    return all(map(_is_readable, rules.values()))


def _is_readable(entries: Value) -> bool:
    if not (isinstance(entries, dict) and entries) or percent_of(entries.get("percent", 0)) is None:
        return False
    conditions = _conditions(entries)
    return not conditions or not _parsed(conditions).is_void


def rule_phrases(before: Value, after: Value, changed: Container[Path], current: Value) -> Iterator[str]:
    """Compare the rules of two partial flags. `changed` has the fields that were written as a whole."""
    for field in (ENABLED_FOR, DISABLED_FOR):
        old = rules_in(find(before, (field,)))
        new = rules_in(find(after, (field,)))
        existing = rules_in(find(current, (field,), current))  # a segment is its own audience
        for name in sorted(old.keys() | new.keys()):
            title = rule_title(field, name)
            is_whole = is_within((field, RULES, name), changed)
            if is_whole and name not in new:
                yield f"removed {title} ({_parsed(old[name]).describe()})"
            elif is_whole:
                yield f"added {title} ({_parsed(new[name]).describe()})"
            elif name not in new:
                # The trail lists a removed rule entry by entry, like the removal of some of its conditions.
                is_gone = name not in existing
                yield f"removed {_listed(old[name])} from {title}{', which no longer exists' if is_gone else ''}"
            elif clauses := [*_changes(old.get(name, {}), new.get(name, {}))]:
                yield f"{rule_title(field, name, existing.get(name))} {', and '.join(clauses)}"


def rule_title(field: str, name: str, entries: Value = None) -> str:
    """A generated name means nothing to the user, so such a rule is known by the conditions in its `entries`."""
    kind = "rule" if field == ENABLED_FOR else "keep-out rule"
    if not is_generated_rule_name(name):
        return f"the {kind} {shown(name)}"
    if isinstance(entries, dict) and _is_readable(entries) and _conditions(entries):
        return f"the {kind} for {_clauses(entries)}"
    return f"a {kind}"


def _changes(old: Any, new: Any) -> Iterator[str]:
    was = _clauses(old)
    now = _clauses(new)
    if now:
        yield f"needs {now} instead of {was}" if was else f"needs {now}"
    elif was:
        yield f"no longer needs {was}"
    if "percent" in old:
        yield f"goes from {_percent(old)} to {_percent(new)}"
    elif "percent" in new:
        yield f"takes {_percent(new)}"
    if old.get(PERCENT_BY) != new.get(PERCENT_BY):
        yield f"chooses by {shown(new.get(PERCENT_BY, 'user'))}"


def _listed(entries: Any) -> str:
    parts = [_clauses(entries)]
    if "percent" in entries:
        parts.append(f"the limit of {_percent(entries)}")
    if PERCENT_BY in entries:
        parts.append(f"the choice by {shown(entries[PERCENT_BY])}")
    return " and ".join(filter(None, parts))


def _percent(entries: dict[str, Value]) -> str:
    return f"{percent_of(entries.get('percent', 100)):g}%"


def _clauses(entries: dict[str, Value]) -> str:
    return " and ".join(condition.clause() for condition in _parsed(entries).conditions)


def _conditions(entries: dict[str, Value]) -> dict[str, Value]:
    return {key: given for key, given in entries.items() if key not in {"percent", PERCENT_BY}}


def _parsed(entries: Value) -> Rule:
    """The trail does not say which segments existed, so assume that all did."""
    names = names_of("segments", find(entries, ("segments",), None)).listed
    return Rule("", entries, ParseContext(segments=dict.fromkeys(names, Audience({}, ""))))
