"""Name the temporary changes of a flag's switch, and their buttons, after what they do to the flag.

The overrides of a switch form a stack. Ann turns a flag off for four hours, and Bob turns it on for a minute. Ending
Bob's override turns the flag off again, while ending Ann's changes nothing at once.
"""

from onevalue.document.paths import ABSENT, Path
from onevalue.features.schedules.timetable import overrides_of
from onevalue.features.web_ui.rows.flag_rows import Row
from onevalue.flags.controls import is_off_in
from onevalue.flags.shapes import SWITCH_FIELDS
from onevalue.store.countdown import timer_id
from onevalue.store.crdt.overrides import Layers
from onevalue.store.crdt.registers import value_at
from onevalue.store.crdt.stamps import Override
from onevalue.store.state import State


def switch_words(state: State, flag: Path) -> dict[str, Row]:
    """Return the words for each write that overrides a switch, by `timer_id`.

    `labels` has the buttons by action, and `first` is the action that is safest in an incident.
    """
    stack = Layers(state.view.permanent, frozenset(overrides_of(state, flag)))
    writes: dict[str, list[Override]] = {}
    for override in sorted(stack.overrides):
        if _is_of_switch(override, flag):
            writes.setdefault(timer_id(override.timer), []).append(override)
    return {timer: _words(stack, flag, overrides) for timer, overrides in writes.items()}


def _is_of_switch(override: Override, flag: Path) -> bool:
    inner = override.path[len(flag) :]
    return not inner or inner[0] in SWITCH_FIELDS


def _words(stack: Layers, flag: Path, write: list[Override]) -> Row:
    is_covered = stack.covered.issuperset(write)
    shown = Layers(stack.permanent, frozenset(write)) if is_covered else stack
    is_off = is_off_in(shown.visible, flag)
    rest = stack.ending(write).visible
    flips = value_at(rest, flag) is not ABSENT and is_off_in(rest, flag) != is_off_in(stack.visible, flag)
    position = "off" if is_off else "on"
    noun = f"switch-{position}" if is_off or flips else "change"
    author = write[0].stamp.author
    cancel = f"Cancel {author}'s {noun}" if author else f"Cancel the {noun}"
    labels = {"keep": f"Keep {position}", "end": cancel}
    headings = {"extend": f"Keep NAME {position} longer?", "keep": f"Keep NAME {position} permanently?"}
    words: Row = {"subject": f"the temporary {noun}", "labels": labels, "headings": headings}
    if flips and is_off:
        labels["end"] = "Turn on now"
        headings["end"] = "Turn on NAME now?"
    elif flips:
        labels["end"] = "Turn off again now"
        headings["end"] = "Turn off NAME again now?"
        words["first"] = "end"
    return words
