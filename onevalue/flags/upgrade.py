"""Find the flags that older releases read differently, so that an upgrade launches nothing unnoticed."""

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from onevalue.common.problems import NAMED_MAX
from onevalue.common.wording import first_few
from onevalue.document.values import Value
from onevalue.flags.audiences.conditions import SPELLINGS_RELEASE, SPLITS_RELEASE, Form, Release
from onevalue.flags.controls import describe
from onevalue.flags.export import Export, export
from onevalue.flags.exported_flag import ExportedFlag
from onevalue.flags.flagd.limits import constant_when_off
from onevalue.flags.flagd.rules import shown
from onevalue.flags.shapes import DISABLED_FOR, FLAGD, SPLIT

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


def with_new_forms(flags: Export) -> list[ExportedFlag]:
    return [flag for _, flag in flags.having(_has_new_forms)]


def _has_new_forms(name: str, flag: ExportedFlag) -> bool:
    return name == flag.name and bool(new_forms(flag))


def newly_misread(flags: Export, before: Value) -> list[ExportedFlag]:
    """Return the flags that an older release misreads and that a write has changed, other than by turning them off."""
    previous = export(before, flags)  # it shares the flags that the write left alone
    changed = []
    for name, flag in flags.changed_since(previous):
        if not _has_new_forms(name, flag):
            continue
        old = previous.named.get(name)
        if flag.enabled or old is None or new_forms(flag) != new_forms(old):
            changed.append(flag)
    return changed


def about_older_members(older_than: Callable[[Release], Sequence[str]], flags: Sequence[ExportedFlag]) -> list[str]:
    """Return warnings that name older members and what they ignore. `older_than` lists the members before a release."""
    ignored: dict[Release, dict[str, str]] = {}  # the first form of each flag that needs a release
    for flag in flags:
        for form in new_forms(flag):
            ignored.setdefault(form.release, {}).setdefault(flag.name, form.text)
    warnings = []
    for release, forms in sorted(ignored.items()):
        members = older_than(release)
        if not members:
            continue
        first, *others = forms
        text = f"the older release on {first_few(members, NAMED_MAX)} ignores {forms[first]} in flag {shown(first)}"
        if others:
            text += f", and parts of {first_few([*map(shown, others)], NAMED_MAX)}"
        warnings.append(f"{text}, so programs there get other results")
    return warnings


def new_forms(flag: ExportedFlag) -> list[Form]:
    """Return the parts of a flag that have an effect, but that some release with audiences ignores."""
    if flag.audience is None:
        return []
    forms = []
    if flag.audience.has_exclusions:
        forms.append(Form(DISABLED_FOR, SPELLINGS_RELEASE))
        forms += [form for form in flag.audience.excluded.new_forms() if form.release > SPELLINGS_RELEASE]
    forms += flag.audience.included.new_forms()
    if flag.split is not None:
        forms.append(Form(SPLIT, SPLITS_RELEASE))
    return forms


def _ignored_forms(flag: ExportedFlag) -> Iterator[str]:
    if forms := [form.text for form in new_forms(flag) if form.release == SPELLINGS_RELEASE]:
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
