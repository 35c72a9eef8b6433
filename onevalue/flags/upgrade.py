"""Find the flags with a condition that the previous release cannot read (`Condition.release`)."""

from collections.abc import Callable, Sequence

from onevalue.common.problems import NAMED_MAX
from onevalue.common.wording import first_few
from onevalue.document.values import Value
from onevalue.flags.audiences.conditions import Form, Release
from onevalue.flags.export import Export, export
from onevalue.flags.exported_flag import ExportedFlag
from onevalue.flags.flagd.rules import shown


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
    """Return the parts of a flag that have an effect, but that a supported release ignores."""
    if flag.audience is None:
        return []
    return [*flag.audience.excluded.new_forms(), *flag.audience.included.new_forms()]
