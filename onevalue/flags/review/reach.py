"""Decide how far a flag reaches: whether anyone gets it, and whether it lies within another version of itself."""

from onevalue.flags.audiences.containment import audience_is_within
from onevalue.flags.audiences.parents import parent_path
from onevalue.flags.controls import is_boolean, is_on
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.shapes import AUDIENCE, FLAGD, is_browser_entry, is_switch


def gives_boolean(flag: ExportedFlag) -> bool:
    if flag.kind is not FLAGD:
        return has_switch(flag)
    has_value = flag.definition["state"] == "ENABLED" and flag.definition["defaultVariant"] is not None
    return has_value and is_boolean(flag)


def flag_is_within(inner: ExportedFlag, outer: ExportedFlag) -> bool:
    """Return True if everyone who gets one boolean flag certainly gets the other, also once its parents are back on.

    Otherwise a stale write could undo a child's own kill unnoticed, while another team has its parent off.
    """
    if not is_on_itself(inner):
        return True
    if not (is_on_itself(outer) and _has_parents_of(inner, outer)):
        return False
    if outer.audience is None:
        return not outer.definition.get("targeting")
    if inner.audience is None:
        return outer.audience.is_everyone
    keeps_out_no_fewer = audience_is_within(outer.audience.excluded, inner.audience.excluded)
    return keeps_out_no_fewer and audience_is_within(inner.audience.included, outer.audience.included)


def _has_parents_of(inner: ExportedFlag, outer: ExportedFlag) -> bool:
    """Return True if one flag has each parent of another, with no more users. An invalid parent has none."""
    own = {parent_path(inner.path, name): parent for name, parent in inner.parents.items()}
    for name, parent in outer.parents.items():
        counterpart = own.get(parent_path(outer.path, name))
        if counterpart is None:
            return False
        if isinstance(counterpart, str) or not is_on_for_anyone(counterpart):
            continue
        if isinstance(parent, str) or not flag_is_within(counterpart, parent):
            return False
    return True


def is_on_itself(flag: ExportedFlag) -> bool:
    """Like `is_on_for_anyone`, but as if its parents were on."""
    return is_on(flag) and not (flag.audience and flag.audience.is_nobody_itself)


def has_switch(flag: ExportedFlag) -> bool:
    return flag.kind in {AUDIENCE, FLAGD} or (is_switch(flag.source) and not is_browser_entry(flag.path))


def is_killed(flag: ExportedFlag) -> bool:
    """Return whether a flag gives nobody the feature. flagd's DISABLED does not count: programs use their default."""
    if not has_switch(flag) or is_on_for_anyone(flag):
        return False
    return flag.kind is not FLAGD or flag.source["state"] == "ENABLED"


def is_on_for_anyone(flag: ExportedFlag) -> bool:
    return is_on(flag) and not (flag.audience and flag.audience.is_nobody)
