"""Evaluate one flag for a user that someone has typed into the page."""

from onevalue.document.paths import Path
from onevalue.document.values import Value, canonical
from onevalue.flags import controls
from onevalue.flags.export import export


def evaluation(document: Value, path: Path, user: str, text: str) -> dict[str, object]:
    """Return a flag's value for a user, and the reason. `text` has one attribute per line, such as `plan=pro`."""
    from onevalue.features.flags.user_check import check_user  # noqa: PLC0415  # a node may not serve flags

    flag = controls.flag_at(export(document), path)
    entries = [controls.entry(line) for line in text.splitlines() if line.strip()]
    check = check_user(flag, user, entries, limits_time=True)
    if check.value is None:
        return {"reason": check.reason}
    result: dict[str, object] = {"text": canonical(check.value).decode(), "reason": check.reason}
    if check.when_on is not None:
        is_match, reason = check.when_on
        outcome = "they get it" if is_match else "they do not get it either"
        result["reason"] = f"the flag is off. When it is on, {outcome} ({reason})"
    if check.value and check.variant is not None:
        result["variant"] = check.variant
    if check.notes:
        result["notes"] = check.notes
    return result
