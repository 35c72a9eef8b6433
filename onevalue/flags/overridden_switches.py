"""Lower a plain switch, or keep users out of it, while it has an override.

Such an edit makes the switch an object, and that write ends the override. So the object is written off, and a
temporary "on" is then written again for the time that it had left. If that second write fails, the flag stays off.
"""

from collections.abc import Iterable
from typing import NamedTuple

from onevalue.document.paths import Path, find, patched, path_text, with_key
from onevalue.document.values import Value
from onevalue.flags.edits import Edit, plan_edit
from onevalue.flags.export.partial_documents import around_key
from onevalue.flags.kills import only_takes_away
from onevalue.flags.review.expiries import Expiry, by_deadline, expired


class OverriddenSwitch(NamedTuple):
    """A plain switch that an expiry will change.

    Attributes:
        on_until: when the flag goes off, if it must be turned on again after the edit.
        loses_return: whether an expiry would have turned it on, and the flag will stay off instead.
    """

    path: Path
    on_until: float | None
    loses_return: bool

    @property
    def note(self) -> str:
        name = path_text(self.path)
        if self.on_until is None:
            return f"{name} stays off until someone turns it on"
        if self.loses_return:
            return f"{name} is on until its deadline, and then stays off until someone turns it on"
        return f"{name} still turns off at its deadline"


def overridden_switch(document: Value, path: Path, edit: Edit, expiries: Iterable[Expiry]) -> OverriddenSwitch | None:
    """Return what becomes of a switch's override in an edit that only turns off, lowers or excludes.

    The result is None for any other edit, if no expiry changes the switch, or if the override hides an object.
    """
    position = find(document, path)
    if not isinstance(position, bool) or not _takes_away(document, path, edit):
        return None
    later = []
    for due in by_deadline(expiries):
        document = expired(document, due)
        later.append((due[0].until, find(document, path)))
    if any(isinstance(value, dict) for _, value in later):  # the new object would replace that one
        return None
    changes = [until for until, value in later if value is not position]
    if not changes:
        return None
    is_on_later = any(value is True and until >= changes[0] for until, value in later)
    stays_on = position and edit.on is None
    return OverriddenSwitch(path, on_until=changes[0] if stays_on else None, loses_return=is_on_later)


def _takes_away(document: Value, path: Path, edit: Edit) -> bool:
    """Judge the edit by what it does while the switch is on. Keeping a user out of a killed flag counts too."""
    if edit.on:
        return False
    old = around_key(with_key(document, path, True), path)
    plan = plan_edit(old, path, edit)
    return only_takes_away(old, with_key(old, path, patched(plan.creation, plan.patch)))
