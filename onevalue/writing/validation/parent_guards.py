"""Refuse a write that gives a flag an invalid parent, or that names a parent in a field which programs ignore."""

from collections.abc import Iterator

from onevalue.common.text.wording import first_few
from onevalue.document.paths import ABSENT, Path, find, path_text
from onevalue.document.values import Value
from onevalue.flags.audiences.parents import parent_paths
from onevalue.flags.export.exported_document import export
from onevalue.flags.flagd.rules import shown_name
from onevalue.flags.lint.fields import parent_advice
from onevalue.flags.review.affected_keys import affected_keys, changed_objects
from onevalue.flags.review.effects import effects_by_name
from onevalue.flags.shapes import DISABLED_FOR, WITHOUT, is_audience_flag
from onevalue.store.state import State
from onevalue.writing.kinds import is_restore, is_reversal
from onevalue.writing.validation.flag_guards import present_and_later_values, served_values

IGNORED_FIELDS = ("requires", "needs")
CHILDREN_SHOWN_MAX = 10

_PARENTS = (DISABLED_FOR, WITHOUT)


def invalid_parent(base: State, state: State) -> str | None:
    """Return a refusal if a write leaves a child with an invalid parent, at once or when the overrides expire."""
    for old, new in present_and_later_values(base, state):
        for path, problem in _new_problems(old, new):
            when = "" if new is state.value or new is state.newest else " once the overrides expire"
            if parent := _removed_parent(old, new, path):
                return _removal_refusal(parent, new, when)
            return f"this write would make {shown_name(path_text(path))} false for everyone{when}: {problem}"
    return None


def _removed_parent(old: Value, new: Value, child: Path) -> Path:
    """Return () if the write removes none of the child's parents."""
    removed = (parent for parent in parent_paths(find(new, child), child) if find(new, parent) is ABSENT)
    return next((parent for parent in removed if find(old, parent) is not ABSENT), ())


def _removal_refusal(parent: Path, new: Value, when: str) -> str:
    children = [shown_name(path_text(child)) for child in sorted(export(new).flags_requiring({parent}))]
    return (
        f"{shown_name(path_text(parent))} is the parent of {first_few(children, CHILDREN_SHOWN_MAX)}, which would be"
        f" false for everyone without it{when}. First remove that parent from each child"
    )


def _new_problems(old: Value, new: Value) -> Iterator[tuple[Path, str]]:
    """A parent's kill changes no key that this visits, so it never waits for the export."""
    for path, before, after, is_dependent in affected_keys(old, new):
        parents = find(after, _PARENTS) if is_audience_flag(after) else ABSENT
        if parents is ABSENT or (parents == find(before, _PARENTS) and not is_dependent):
            continue
        if problems := _parent_problems(new, path):
            known = _parent_problems(old, path)
            yield from ((path, problem) for problem in problems if problem not in known)


def _parent_problems(document: Value, path: Path) -> list[str]:
    flag = export(document).at(path)
    if flag is None or flag.audience is None:
        return []
    return flag.audience.parents.problems


def ignored_parent(base: State, state: State) -> str | None:
    """Return a refusal if a write adds `requires` or `needs` to a flag, which would then outlive its parent's kill."""
    if is_restore(state.message) or is_reversal(state.message):
        return None
    for old, new in served_values(base, state):
        for path, field, given in _added_fields(old, new):
            if any(effect.is_switched_off for effect in effects_by_name(old, new)):
                return None
            return f"programs would ignore `{field}` in {shown_name(path_text(path))}. {parent_advice(given, path)}"
    return None


def _added_fields(old: Value, new: Value) -> Iterator[tuple[Path, str, Value]]:
    for path, before, after in changed_objects(old, new):
        if not is_audience_flag(after):
            continue
        for field in IGNORED_FIELDS:
            if after.get(field) and not (is_audience_flag(before) and before.get(field)):
                yield path, field, after[field]
