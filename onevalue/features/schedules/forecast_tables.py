"""Lay out two forecasts of a key side by side. The web UI and `onevalue flag` only add the times' spelling.

Added: never the user initech
                     Now    After
until Sat, 09:00     10%    25%    <
until Sun, 23:59     100%   100%
then                 0%     0%
Always: also users with plan pro; never the user globex
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from math import inf
from operator import attrgetter
from typing import Any, NamedTuple

from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.conditions import KEPT_OUT_SHOWN_MAX, NAMES_SHOWN_MAX, Listed, Percent, describe_names
from onevalue.flags.audiences.rules import AnyRule
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.flagd.rules import PERCENT, shown

SAME_TIME_S = 0.1  # Two forecasts read the clock separately, so they disagree slightly about the same deadline.

Fields = dict[str, object]


class Clause(NamedTuple):
    """A part of a flag's audience other than its percentage, such as ("never", "globex", "users").

    Each name of a list is a clause with that list's `key`, so that a table marks only the names that differ.
    """

    word: str
    phrase: str
    key: str | None = None


_ALSO = "also"
_NEVER = "never"
_PARENTS = "only with"
_VARIANTS = "variants"


@dataclass(frozen=True)
class Result:
    """What programs get.

    Attributes:
        text: all of it, in one phrase.
        on: whether a flag and its parents are on. None for other keys.
        percent: the flag's own percentage, even while it is off. None if the key has no audience.
        clauses: the rest of that audience.
    """

    text: str
    on: bool | None = None
    percent: float | None = None
    clauses: tuple[Clause, ...] = ()


def clauses_of(flag: ExportedFlag) -> tuple[Clause, ...]:
    assert flag.audience is not None
    clauses = [*_clauses(_ALSO, flag.audience.included)]
    clauses += _clauses(_NEVER, flag.audience.excluded)
    if flag.audience.parents.names:
        clauses.append(Clause(_PARENTS, flag.audience.parents.describe()))
    if flag.split is not None:
        clauses.append(Clause(_VARIANTS, flag.split.describe()))
    return tuple(clauses)


def _clauses(word: str, audience: Audience) -> Iterator[Clause]:
    for condition in audience.conditions:
        if isinstance(condition, AnyRule):
            yield from (Clause(word, rule.describe()) for rule in condition.rules.values() if not rule.is_void)
        elif isinstance(condition, Listed) and len(condition.names) <= KEPT_OUT_SHOWN_MAX:
            yield from (Clause(word, shown(name), condition.key) for name in sorted(condition.names))
        elif not isinstance(condition, Percent):
            yield Clause(word, condition.describe())


class ForecastTable:
    """Words the results of both sides, so that no line repeats a clause that never changes.

    Args:
        is_detailed: whether to name audiences that have no effect, because the flag is off or at 100%.
    """

    def __init__(self, now: Sequence[Result], after: Sequence[Result], *, is_detailed: bool) -> None:
        self._is_detailed = is_detailed
        self._is_always_on = all(result.on for result in (*now, *after))
        self._has_audience = any(result.percent is not None for result in (*now, *after))
        old = self._audiences(now)
        new = self._audiences(after)
        self._common = _in_all([*old, *new])
        # If a side is always off, all that the other keeps is common.
        self._removed = _in_none(_in_all(old), new) if new else []
        self._added = _in_none(_in_all(new), old) if old else []
        self._outside_cells = {*self._common, *self._removed, *self._added}
        is_ever_shared = any(result.percent for result in (*now, *after))
        self._has_only_names = not is_ever_shared and all(clause.word != _ALSO for clause in self._outside_cells)

    def _audiences(self, results: Sequence[Result]) -> list[tuple[Clause, ...]]:
        return [result.clauses for result in results if result.on or (self._is_detailed and result.percent is not None)]

    def cell(self, result: Result) -> str:
        if result.percent is None:
            return "100%" if self._has_audience and result.text == "on" else result.text
        clauses = [clause for clause in result.clauses if clause not in self._outside_cells]
        if result.percent == PERCENT and not self._is_detailed:
            clauses = [clause for clause in clauses if clause.word != _ALSO]
        if self._has_only_names:  # "0%; also the user acme" would be a riddle
            parts = [_alternatives(clauses, _ALSO) or "nobody", _joined(clauses, (_NEVER, _PARENTS, _VARIANTS))]
        else:
            parts = [f"{result.percent:g}%", _joined(clauses)]
        audience = "; ".join(filter(None, parts))
        if result.on:
            return audience
        return f"{result.text} (once on: {audience})" if self._is_detailed else result.text

    @property
    def audience_changes(self) -> list[str]:
        """The lines above the table, for what differs in every period."""
        changes = {"Removed": self._removed, "Added": self._added}
        return [f"{verb}: {_joined(clauses)}" for verb, clauses in changes.items() if clauses]

    @property
    def constant(self) -> str:
        """The line below the table, or ""."""
        if not self._common:
            return ""
        return f"{'Always' if self._is_always_on else 'While on'}: {_joined(self._common)}"


def _in_all(audiences: Sequence[tuple[Clause, ...]]) -> list[Clause]:
    if not audiences:
        return []
    shared = set(audiences[0]).intersection(*audiences)
    return [clause for clause in audiences[0] if clause in shared]


def _in_none(clauses: Sequence[Clause], audiences: Sequence[tuple[Clause, ...]]) -> list[Clause]:
    known = {clause for audience in audiences for clause in audience}
    return [clause for clause in clauses if clause not in known]


def _joined(clauses: Sequence[Clause], words: Iterable[str] = (_ALSO, _NEVER, _PARENTS, _VARIANTS)) -> str:
    return "; ".join(f"{word} {phrases}" for word in words if (phrases := _alternatives(clauses, word)))


def _alternatives(clauses: Sequence[Clause], word: str) -> str:
    shown_max = KEPT_OUT_SHOWN_MAX if word == _NEVER else NAMES_SHOWN_MAX
    phrases = []
    for key, run in groupby((clause for clause in clauses if clause.word == word), attrgetter("key")):
        texts = [clause.phrase for clause in run]
        phrases += texts if key is None else [describe_names(key, texts, shown_max)]
    return ", or ".join(phrases)


def period_lines(now: Sequence[Any], after: Sequence[Any]) -> Iterator[Fields]:
    """Merge two lists of periods, whose texts are cells. Each line has an `until`, or else a `label`."""
    while True:
        old, new = now[0], after[0]
        until = min(old.get("until", inf), new.get("until", inf))
        line = {"now": _credited(old, until), "after": _credited(new, until), "differs": old["text"] != new["text"]}
        if until == inf:
            yield {"label": "then", **line}
            return
        yield {"until": until, **line}
        now = now[1:] if _ends_at(old, until) else now
        after = after[1:] if _ends_at(new, until) else after


def _ends_at(period: Any, time: float) -> bool:
    return "until" in period and period["until"] <= time + SAME_TIME_S


def _credited(period: Any, until: float) -> str:
    """An override's author appears in the line with which it ends."""
    if _ends_at(period, until) and period["by"]:
        return f"{period['text']} (set by {', '.join(period['by'])})"
    return str(period["text"])
