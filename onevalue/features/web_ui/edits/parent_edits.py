"""What the web UI needs to know to give a flag a parent, and to switch a parent."""

from typing import NamedTuple

from onevalue.common.errors import InputError
from onevalue.common.text.wording import first_few
from onevalue.document.paths import ABSENT, Path, find
from onevalue.document.values import Value
from onevalue.flags.audiences.parents import parent_path, parents_named_by
from onevalue.flags.controls import flag_around, flag_at, is_off_in
from onevalue.flags.export.exported_document import Export, export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.export.partial_documents import around_key, flag_with
from onevalue.flags.flagd.rules import shown_name
from onevalue.flags.listing import listed_flags
from onevalue.flags.setting_exceptions import is_generated_flag
from onevalue.flags.shapes import DISABLED_FOR, ENABLED_FOR, WITHOUT, Kind, is_switch, name_of

CHILDREN_NAMED_MAX = 10


def possible_parents(document: Value, child: Path) -> list[str]:
    """Return the names of the flags that a flag can get as a further parent."""
    flags = export(document)
    if flags.flags_requiring({child}):
        return []
    taken = parents_named_by(flag_at(flags, child).source)
    candidates = (flag for flag in listed_flags(flags, ()) if flag.name not in taken and _may_be_parent(flag, child))
    return [flag.name for flag in candidates if not is_generated_flag(document, flag.path)]


def _may_be_parent(flag: ExportedFlag, child: Path) -> bool:
    if flag.path == child or parent_path(child, flag.name) != flag.path:
        return False
    return is_switch(flag.source) or (flag.kind is Kind.AUDIENCE and not flag.parents)


def parent_name(flags: Export, child: Path, text: str) -> str:
    """Return the name that was typed, or raise InputError. The node's guard would offer to force the write."""
    name = text.strip().removeprefix(".")
    if parent_path(child, name) == child:
        raise InputError("a flag cannot be its own parent")
    if children := flags.flags_requiring({child}):
        raise InputError(f"this flag is the parent of {_names(children)}, so it cannot have a parent itself")
    trial: Value = {"enabled": True, ENABLED_FOR: {}, DISABLED_FOR: {WITHOUT: [name]}}
    audience = flag_at(export(flag_with(flags.document, child, trial, ())), child).audience
    if audience is not None and audience.parents.problems:
        raise InputError(audience.parents.problems[0])
    return name


class Reviewed(NamedTuple):
    """The documents that a confirmation compares, and its lines about the `effects` that they leave out."""

    old: Value
    new: Value
    effects: list[str]


def reviewed_documents(old: Value, new: Value, key: Path) -> Reviewed:
    """Leave out the children of a switched parent if they are many. Reviewing each would delay a kill."""
    path = flag_around(old, key)
    if find(new, path) is ABSENT or is_off_in(old, path) == is_off_in(new, path):
        return Reviewed(old, new, [])
    flags = export(old)
    children = [each for each in flags.flags_requiring({path}) if (child := flags.at(each)) and child.enabled]
    if len(children) <= CHILDREN_NAMED_MAX:
        return Reviewed(old, new, [])
    line = f"This also turns off its {len(children):,} children"
    if is_off_in(old, path):
        line = f"This also brings back its {len(children):,} children, unless they have another parent that is off"
    return Reviewed(around_key(old, path), around_key(new, path), [f"{line}: {_names(children)}"])


def _names(paths: list[Path]) -> str:
    return first_few([shown_name(name_of(path)) for path in paths], CHILDREN_NAMED_MAX)
