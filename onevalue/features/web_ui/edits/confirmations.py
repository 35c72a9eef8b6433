"""What the web UI's confirmations show of a review."""

from collections.abc import Sequence
from typing import Any

from onevalue.document.paths import Path, path_text
from onevalue.features.web_ui.edits.exception_edits import EXCEPTION_ACTIONS
from onevalue.features.web_ui.edits.schedule_edits import SCHEDULE_ACTIONS
from onevalue.flags.flagd.rules import shown_name
from onevalue.flags.review.change_review import Review
from onevalue.flags.review.effects import Effect, effect_lines
from onevalue.flags.review.findings import Code, Emphasis, Finding
from onevalue.flags.setting_exceptions import is_generated_flag
from onevalue.flags.shapes import name_of

_SELF_EXPLANATORY = ("create", "percent", "on", "off", *SCHEDULE_ACTIONS)
"""Their confirmations show the whole change of their own flag."""


def serialize_review(
    review: Review, forecasts: Sequence[Any], path: Path = (), action: str = "set", *, has_public_port: bool = True
) -> dict[str, list[object]]:
    """`action` is what was done to the key at `path`. The table of the `forecasts` replaces what it says better."""
    tables = {forecast["path"]: forecast for forecast in forecasts if forecast["is_altered"]}
    effects = [effect for effect in review.effects if _needs_line(effect, path, action)]
    effects = [effect for effect in effects if not _is_of_generated_flag(review, effect)]
    effects = [effect for effect in effects if not _repeats_audience(tables.get(path_text(effect.path)))]
    remarks = [remark for remark in review.remarks if remark.emphasis is not Emphasis.REDUNDANT]
    if any(remark.code == Code.UNLIMITED_RULE for remark in remarks):
        # The confirmation shows who gets the flag before and after, and its button says that all of them do.
        effects = [effect for effect in effects if effect.path != path]
        remarks = [remark for remark in remarks if remark.code != Code.UNLIMITED_RULE]
    if action == "publish" and not has_public_port:
        remarks = [*map(_without_public_port, remarks)]
    dangers = [*review.revived_by_default, *review.outdated_programs]
    dangers += filter(_keeps_out_a_program, review.annotations)
    notes = [note for note in review.annotations if note.emphasis is not Emphasis.REDUNDANT and note not in dangers]
    if action == "remove":
        effects, notes = _said_once(review, path, effects, notes)
    warnings: list[object] = [*dict.fromkeys(_text(remark, action) for remark in dangers + remarks)]
    if any(remark.code == Code.REPEATED_STEP for remark in remarks):
        warnings.append("to move a step, close this dialog, and press Move beside that step")
    return {
        "findings": [finding.to_json() for finding in review.findings],
        "effects": [*effect_lines(effects, is_brief=True)],
        "warnings": warnings,
        "dangers": [danger.code for danger in dangers],
        "notes": [note.text for note in notes],
    }


def _text(remark: Finding, action: str) -> str:
    """Someone who is typing JSON needs the names of its fields."""
    is_typing_json = action in {"set", "add"} and remark.code != Code.EXCEPTIONS_APPLY
    return remark.text if is_typing_json else remark.form_text


def _repeats_audience(table: Any) -> bool:
    """The effect of turning a flag on names its whole audience."""
    if table is None or not table["constant"]:
        return False
    return table["now"][0]["on"] is False and table["after"][0]["on"] is True


def _keeps_out_a_program(note: Finding) -> bool:
    return note.code == Code.MISSING_ATTRIBUTE and note.emphasis is Emphasis.DANGER


def _without_public_port(remark: Finding) -> Finding:
    """A node does not know the options of the others."""
    if remark.code != Code.BECOMES_PUBLIC or not remark.path:
        return remark
    condition = "any visitor can evaluate it at a node that has a public port"
    remedy = "This node has none, so ask an operator about --ofrep-public"
    return remark._replace(text=f"{shown_name(name_of(remark.path))} becomes public: {condition}. {remedy}")


def _said_once(
    review: Review, path: Path, effects: list[Effect], notes: list[Finding]
) -> tuple[list[Effect], list[Finding]]:
    """Keep only the most specific of the sentences that say that programs fall back to their default."""
    checks = [note for note in notes if note.code == Code.STILL_CHECKED and note.path == path]
    if any(check.emphasis is Emphasis.DANGER for check in checks):
        effects = [effect for effect in effects if effect.path != path]
    if len(checks) == 1 and review.revived_by_default:
        notes = [note for note in notes if note not in checks]
    return effects, notes


def _is_of_generated_flag(review: Review, effect: Effect) -> bool:
    """No program checks the flag of an exception, and the line about its setting says what changes."""
    return any(is_generated_flag(document, effect.path) for document in (review.old_document, review.new_document))


def _needs_line(effect: Effect, path: Path, action: str) -> bool:
    if action in EXCEPTION_ACTIONS:  # their confirmations show the setting, with the users of each flag
        return False
    if action == "paste" and effect.old is None:
        return False
    if action == "end" and path == (*effect.path, "enabled"):
        return False
    return effect.is_side_effect or not (effect.path == path and action in _SELF_EXPLANATORY)
