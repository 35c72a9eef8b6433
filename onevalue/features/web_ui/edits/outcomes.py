"""Say what a change does to a flag, for the web UI's confirmation."""

from typing import Any

from onevalue.document.paths import ABSENT, Path
from onevalue.document.values import Value
from onevalue.features.schedules.forecast_results import TEXT_LENGTH_MAX
from onevalue.features.web_ui.edits.exception_edits import EXCEPTION_ACTIONS
from onevalue.features.web_ui.edits.flag_edits import FLAG_ACTIONS, comparison
from onevalue.features.web_ui.edits.publishing import PUBLISHING_ACTIONS
from onevalue.features.web_ui.edits.schedule_edits import SCHEDULE_ACTIONS
from onevalue.features.web_ui.rows.flag_rows import describe_state
from onevalue.flags.controls import flag_around, is_boolean
from onevalue.flags.export.exported_document import export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.review.reach import has_switch
from onevalue.flags.shapes import Kind, is_inside_segment
from onevalue.store.crdt.registers import value_at

_WITHOUT_JSON = ("split", "pin", "unpin", "add_parent", "remove_parent")
"""If the comparison is too brief to show such a change, the review's effects do."""


def in_words(old: Value, new: Value, path: Path, action: str) -> dict[str, object]:
    """Return what the confirmation shows instead of JSON, or above it."""
    if action in {*PUBLISHING_ACTIONS, *SCHEDULE_ACTIONS}:  # the review or the steps say it all
        return {"hides_json": True}
    if action in {*FLAG_ACTIONS, *EXCEPTION_ACTIONS, "remove", "paste"}:
        facts = {"comparison": comparison(old, new, path), "is_new": value_at(old, path) is ABSENT}
        return facts | {"hides_json": True} if action in _WITHOUT_JSON else facts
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


def with_general_warnings(preview: dict[str, Any]) -> dict[str, object]:
    """Add the warnings that need no review, so that even a preview that is over its budget has them."""
    warnings = [*preview["warnings"]]
    if preview["ends_rollout"]:
        warnings.append("this ends the rollout that is in progress")
    if any(difference.get("new") == '"DISABLED"' for difference in preview["differences"]):
        warnings.append("while a flag is disabled, programs use the default in their code")
    return preview | {"warnings": warnings}


def beside_forecasts(preview: dict[str, Any], action: str) -> dict[str, object]:
    """Remove what describes only the present, if the key has a future. "After: everyone" may hold for a minute."""
    forecasts = preview.get("forecasts", [])
    facts = preview.get("comparison", [])
    own = next((forecast for forecast in forecasts if "title" not in forecast), None)
    if own is None or not (own["is_altered"] or len(own["after"]) > 1):
        if facts and any(forecast["is_altered"] for forecast in forecasts):  # they share the table of the others
            return preview | {"comparison": [fact if _is_label(fact) else fact | {"name": "at once"} for fact in facts]}
        return preview
    labels = [*filter(_is_label, facts)]
    hides_json = action not in {"set", "add"} or _is_short_value(preview["differences"], own["path"])
    shown = preview | {"comparison": labels, "outcome": None, "hides_json": hides_json}
    if preview["differences"] and hides_json and not (own["is_altered"] or labels or preview["effects"]):
        shown.setdefault("advice", "programs get the same with and without this change")
    return shown


def _is_label(fact: dict[str, str]) -> bool:
    return fact["name"] in {"Description", "Owner"}


def _is_short_value(differences: list[dict[str, str]], path: str) -> bool:
    """Return whether the forecast shows all that the user has typed."""
    return all(each["path"] == path and len(each.get("new", "")) <= TEXT_LENGTH_MAX for each in differences)


def _outcome(flag: ExportedFlag, action: str) -> str:
    if action == "off" and is_boolean(flag):  # its audience does not matter to someone who is turning it off
        return "off for everyone"
    return describe_state(flag)
