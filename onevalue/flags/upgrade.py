"""Find the flags that this release reads differently from 0.4, so that an upgrade launches nothing unnoticed."""

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from onevalue.common.escaping import first_few
from onevalue.common.problems import NAMED_MAX
from onevalue.document.values import Value
from onevalue.flags.audiences.audience import Audience
from onevalue.flags.controls import describe
from onevalue.flags.export import Export, export
from onevalue.flags.exported_flag import ExportedFlag
from onevalue.flags.flagd.limits import constant_when_off
from onevalue.flags.flagd.rules import shown
from onevalue.flags.shapes import DISABLED_FOR, FLAGD

NEW_FORMS_RELEASE = (0, 5)  # the first release that reads lists, single values, "10%" and `disabled_for`
ENTRIES_SHOWN_MAX = 3


class ChangedFlag(NamedTuple):
    name: str
    how: str


def changed_since_0_4(flags: Export) -> list[ChangedFlag]:
    """Return each flag whose result differs between release 0.4 and this one, sorted by name."""
    changed = []
    for name, flag in sorted(flags.named.items()):
        differences = [difference for check in _CHECKS for difference in check(flag)]
        differences += _no_longer_exported(flags, flag)
        if name == flag.name and differences:
            changed.append(ChangedFlag(name, "; ".join(differences)))
    return changed


def misread_by_0_4(flags: Export) -> list[ExportedFlag]:
    return [flag for name, flag in flags.named.items() if name == flag.name and new_forms(flag)]


def newly_misread(flags: Export, before: Value) -> list[ExportedFlag]:
    """Return the flags that release 0.4 misreads and that a write has changed, other than by turning them off."""
    previous = export(before, flags).named  # it shares the flags that the write left alone
    changed = []
    for flag in misread_by_0_4(flags):
        old = previous.get(flag.name)
        if flag is old:
            continue
        if flag.enabled or old is None or new_forms(flag) != new_forms(old):
            changed.append(flag)
    return changed


def about_older_members(older: Sequence[str], misread: Sequence[ExportedFlag]) -> list[str]:
    """Return a warning that names the members and what they ignore, or none if either is empty."""
    if not (older and misread):
        return []
    first, *others = misread
    members = first_few(older, NAMED_MAX)
    text = f"the older release on {members} ignores {new_forms(first)[0]} in flag {shown(first.name)}"
    if others:
        text += f", and parts of {first_few([shown(flag.name) for flag in others], NAMED_MAX)}"
    return [f"{text}, so programs there get other results"]


def new_forms(flag: ExportedFlag) -> list[str]:
    """Return the parts of a flag that have an effect, but that release 0.4 ignores."""
    if flag.audience is None:
        return []
    forms = list(_newly_read_entries(flag.audience.included))
    if flag.audience.has_exclusions:
        forms.insert(0, DISABLED_FOR)
    return forms


def _newly_read_entries(audience: Audience) -> Iterator[str]:
    entries = audience.entries
    if not isinstance(entries, dict):
        return
    if audience.percent and isinstance(entries["percent"], str):
        yield f"percent: {shown(entries['percent'])}"
    for key in [*audience.lists, *(["segments"] if audience.segments else [])]:
        if not isinstance(entries[key], dict):
            yield f"{shown(key)}: {shown(entries[key])}"
    for name, segment in audience.segments.items():
        yield from (f"{entry} in the segment {shown(name)}" for entry in _newly_read_entries(segment))


def _ignored_forms(flag: ExportedFlag) -> Iterator[str]:
    if forms := new_forms(flag):
        yield f"0.4 ignores {first_few(forms, ENTRIES_SHOWN_MAX)}. From 0.5, the flag is {describe(flag)}"


def _exceeded_limits(flag: ExportedFlag) -> Iterator[str]:
    if flag.exceeded_limit and flag.fault:  # one that is turned off keeps its result
        yield f"From 0.5, programs use their default: {flag.exceeded_limit}"


def _no_longer_exported(flags: Export, flag: ExportedFlag) -> Iterator[str]:
    """Yield the changes that depend on the rest of the document."""
    if why := flags.unreadable.get(flag.name):
        yield f"From 0.5, flagd's providers do not get it: it {why}"
    if flag.name in flags.oversized and flag.kind is FLAGD and constant_when_off(flag.source) is None:
        yield "In 0.5, flagd's providers do not get it: its rules exceed its share of their document"
    if flag.path in flags.unused_user_lists:
        yield "From 0.5, OFREP does not serve it, and its group omits it: it is a segment with `users`"


_CHECKS: tuple[Callable[[ExportedFlag], Iterator[str]], ...] = (_ignored_forms, _exceeded_limits)
"""Each yields how one change of this release affects a flag. Add a function for every change that alters a result."""
