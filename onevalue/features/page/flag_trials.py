"""Evaluate one flag for a user that someone has typed into the page."""

from typing import Any

from onevalue.document.paths import Path
from onevalue.document.values import Value, canonical
from onevalue.flags import controls
from onevalue.flags.export import export
from onevalue.flags.exported_flag import ExportedFlag


def evaluation(document: Value, path: Path, user: str, text: str) -> dict[str, object]:
    """Return a flag's value for a user, and the reason. `text` has one attribute per line, such as `plan=pro`."""
    flag = controls.flag_at(export(document), path)
    attributes = controls.attributes((controls.entry(line) for line in text.splitlines() if line.strip()), flag)
    if flag.exceptions:
        value, reason = controls.explain(flag, user, attributes)
    elif flag.audience is None:
        value, reason = _by_rules(flag, user, attributes)
    else:
        value, reason = controls.explain(flag, user, attributes)
        if not flag.enabled:
            outcome = "they get it" if flag.audience.matches(user, attributes) else "they do not get it either"
            reason = f"the flag is off. When it is on, {outcome} ({flag.audience.reason(user, attributes)})"
    if value is None:
        return {"reason": reason}
    result: dict[str, object] = {"text": canonical(value).decode(), "reason": reason}
    if value and flag.split is not None:
        result["variant"] = flag.split.variant_of(user)
    if notes := [*controls.portability_notes(flag, user)]:
        result["notes"] = notes
    return result


def _by_rules(flag: ExportedFlag, user: str, attributes: dict[str, Any]) -> tuple[Value, str]:
    """Evaluate as OFREP does, within its time limit."""
    from openfeature.evaluation_context import EvaluationContext  # noqa: PLC0415  # slow to import, and seldom needed

    from onevalue.features.flags.evaluation import Flag, evaluate_all, explain_response  # noqa: PLC0415  # as above

    [response] = evaluate_all([Flag(flag, {})], EvaluationContext(user or None, attributes))
    return explain_response(flag, response)
