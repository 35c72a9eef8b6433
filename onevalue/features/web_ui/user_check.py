"""Evaluate one flag for a user that someone has typed into the web UI."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from onevalue.common.text.wording import first_few
from onevalue.document.paths import Path
from onevalue.document.values import Value, canonical
from onevalue.features.web_ui.rows.exception_rows import brief_users, current_exceptions
from onevalue.flags import controls
from onevalue.flags.audiences.splits import is_hashed, is_pinned
from onevalue.flags.export.exported_document import Export, export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.flagd.rules import shown
from onevalue.flags.generated_names import is_exception_name

if TYPE_CHECKING:
    from onevalue.features.flagd_and_ofrep.user_check import UserCheck


def evaluation(document: Value, path: Path, user: str, text: str) -> dict[str, object]:
    """Return a flag's value for a user, and the reason. `text` has one attribute per line, such as `plan=pro`."""
    from onevalue.features.flagd_and_ofrep.user_check import check_user  # noqa: PLC0415  # a node may not serve flags

    flags = export(document)
    flag = controls.flag_at(flags, path)
    entries = [controls.entry(line) for line in text.splitlines() if line.strip()]
    check = check_user(flag, user, entries, limits_time=True)
    if check.value is None:
        return {"reason": check.reason}
    result: dict[str, object] = {"text": canonical(check.value).decode(), "reason": check.reason}
    if any(is_exception_name(exception.flag.path[-1], path[-1]) for exception in flag.exceptions):
        result["reason"] = _reason_without_names(flags, flag, user, controls.attributes(entries, flag))
    if check.when_on is not None:
        is_match, reason = check.when_on
        outcome = "they get it" if is_match else "they do not get it either"
        result["reason"] = f"the flag is off. When it is on, {outcome} ({reason})"
    if check.value and check.variant is not None:
        result["variant"] = check.variant
    if notes := [*_variant_notes(flag, check), *check.notes]:
        result["notes"] = notes
    return result


def _variant_notes(flag: ExportedFlag, check: UserCheck) -> Iterator[str]:
    split = flag.split
    if split is None or check.label is None:
        return
    if is_pinned(check.label):
        yield "they are pinned to it, so they are not a participant"
    elif check.value and not is_hashed(check.label):
        subject = "a user ID" if split.by is None else shown(split.attribute)
        why = "the weights leave no other variant" if split.has_one_variant else f"this check lacks {subject}"
        yield f"it is the default, because {why}"
    if check.variant_value is not None:
        yield f"their value is {shown(check.variant_value)}"


def _reason_without_names(flags: Export, setting: ExportedFlag, user: str, attributes: dict[str, Value]) -> str:
    misses = []
    for flag, value in current_exceptions(flags, setting):
        applies, reason = controls.explain(flag, user, attributes)
        if applies:
            return f"the exception for {brief_users(flags, flag.path)} applies"
        misses.append(f"not {shown(value)}: {reason}")
    if not misses:
        return "it is the same for everyone"
    return f"no exception applies ({first_few(misses, controls.EXCEPTIONS_SHOWN_MAX, '; ')})"
