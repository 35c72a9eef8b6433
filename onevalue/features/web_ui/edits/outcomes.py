"""Say what a change does to a flag, for the web UI's confirmation."""

from onevalue.document.paths import ABSENT, Path
from onevalue.document.values import Value
from onevalue.features.web_ui.edits.exception_edits import EXCEPTION_ACTIONS
from onevalue.features.web_ui.edits.flag_edits import FLAG_ACTIONS, comparison
from onevalue.features.web_ui.edits.publishing import PUBLISHING_ACTIONS
from onevalue.features.web_ui.edits.schedule_edits import SCHEDULE_ACTIONS
from onevalue.features.web_ui.rows.flag_rows import describe_state
from onevalue.flags.controls import flag_around, is_boolean
from onevalue.flags.export.exported_document import export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.review.effects import has_switch
from onevalue.flags.shapes import Kind, is_inside_segment
from onevalue.store.crdt.registers import value_at


def in_words(old: Value, new: Value, path: Path, action: str) -> dict[str, object]:
    """Return what the confirmation shows instead of JSON, or above it."""
    if action in {*PUBLISHING_ACTIONS, *SCHEDULE_ACTIONS}:  # the review or the steps say it all
        return {"hides_json": True}
    if action in {*FLAG_ACTIONS, *EXCEPTION_ACTIONS, "remove", "paste"}:
        return {"comparison": comparison(old, new, path), "is_new": value_at(old, path) is ABSENT}
    if action == "keep":
        return outcome_of_override(old, new, path)
    if not isinstance(value_at(new, path), dict):
        return {}
    flag = export(new).at(path)
    if flag is None or flag.kind is Kind.GROUP:
        return {}
    return {"outcome": _outcome(flag, action), "hides_json": action in {"on", "off"}}


def outcome_of_override(old: Value, new: Value, key: Path) -> dict[str, object]:
    """Say who gets the flag around an overridden key, once the override has been ended or kept."""
    flag = export(new).at(flag_around(old, key))
    if flag is None or is_inside_segment(key) or not has_switch(flag):
        return {}
    return {"outcome": describe_state(flag), "hides_json": True}


def _outcome(flag: ExportedFlag, action: str) -> str:
    if action == "off" and is_boolean(flag):  # its audience does not matter to someone who is turning it off
        return "off for everyone"
    return describe_state(flag)
