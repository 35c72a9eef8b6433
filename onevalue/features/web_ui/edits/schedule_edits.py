"""Turn the web UI's "From", and the button that cancels a step, into merge patches of a flag's schedule."""

from onevalue.common.errors import InputError
from onevalue.document.paths import Path, find, patch_at, path_text
from onevalue.document.values import Value
from onevalue.features.schedules.described_forecasts import Fields
from onevalue.features.web_ui.edits.forms import parse_form
from onevalue.features.web_ui.edits.plans import Plan
from onevalue.flags import controls
from onevalue.flags.edits import Edit, plan_edit
from onevalue.flags.export.exported_document import export
from onevalue.flags.schedules.steps import ScheduledStep, step_of, steps_of

SCHEDULE_ACTIONS = ("schedule", "cancel_step")
"""Their form has the step's `time`. That of a new step also has its `percent`, unless it turns the flag off.

`moves` is the time of a step that the new one replaces.
"""


def plan_schedule(document: Value, path: Path, action: str, text: str) -> Plan:
    """Plan one of SCHEDULE_ACTIONS. Raise InputError if the flag cannot take it."""
    controls.flag_at(export(document), path)  # raises if someone has removed the flag, which a raise would create again
    form = parse_form(text)
    time = form.get("time", "")
    if action == "cancel_step":
        # The write is conditional, so that the web UI does not report a cancellation after the step has happened.
        return Plan(patch_at((*path, *_stored_step(document, path, time).key), None), read=(path,))
    moved = _stored_step(document, path, form["moves"]) if "moves" in form else None
    edit = Edit(step=_requested_step(time, form.get("percent")), moved=moved)
    return Plan(patch_at(path, plan_edit(document, path, edit).patch), read=(path,), edit=edit)


def _requested_step(time: str, percent: str | None) -> ScheduledStep:
    given = False if percent is None else controls.percentage(percent)
    step = step_of(time, given)
    if step is None:
        raise InputError("enter a date and time")
    return step


def _stored_step(document: Value, path: Path, time: str) -> ScheduledStep:
    for step in steps_of(find(document, path)):
        if step.time == time:
            return step
    raise InputError("this step has happened, or someone has cancelled it. The flag's history says which")


def advice_for(step: ScheduledStep) -> str:
    if step.turns_off:
        return "to end a sale that may repeat, schedule 0% instead"
    if step.is_end:
        return "the flag's switch stays as it is, so a raise may follow"
    return "if the flag is off at that time, this raise is dropped"


def offer_to_turn_off(path: Path, edit: Edit | None, forecasts: list[Fields]) -> Fields:
    """Return what the dialog for 0% adds if a raise stays. Its user may take 0% for a kill."""
    if edit is None or edit.percent != 0:
        return {}
    for forecast in forecasts:
        if forecast["path"] == path_text(path) and forecast["next_raise"]:
            return {
                "advice": f"{forecast['next_raise']} stays. To stop that raise too, turn the flag off instead",
                "alternative": {"label": "Turn off", "action": "off"},
            }
    return {}
