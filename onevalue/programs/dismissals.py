"""Clear the current alarms about a program. The member that gets the request passes it to all others in a query.

A missing or refused program leaves the count. A program that is behind stays in it, and can raise the alarm again after
it has caught up or reconnected. A crash loop needs a later write for that, and a stuck `watch --exec` must first
recover; until then, rollouts do not wait for it. A node that was down misses the query, and may raise the alarm again.
"""

import json
import shlex
from collections.abc import Callable, Iterable, Sequence
from typing import Final, NamedTuple

from onevalue.document.values import canonical
from onevalue.flags.export.selectors import Selection, listed_selections
from onevalue.programs.streams.records import Application

QUERY_NAME: Final = "onevalue-dismiss"


class Alarm(NamedTuple):
    application: Application
    clear: Callable[[], object]


class Cleared(NamedTuple):
    """Whether a member has cleared any alarm, and whether it has kept any that is outside the token's scope."""

    has_cleared: bool = False
    has_refused: bool = False


class Dismissal(NamedTuple):
    """An operator's request.

    Attributes:
        scopes: the flag names, such as "shop", below which the token may write; None if it may write everything.
    """

    name: str
    scopes: Sequence[str] | None = None
    author: str = ""

    def apply(self, alarms: Iterable[Alarm]) -> Cleared:
        named = [alarm for alarm in alarms if alarm.application.name == self.name]
        permitted = [alarm for alarm in named if self._permits(alarm.application.selector)]
        for alarm in permitted:
            alarm.clear()
        return Cleared(has_cleared=bool(permitted), has_refused=len(permitted) < len(named))

    def _permits(self, selector: str | None) -> bool:
        if self.scopes is None:
            return True
        return all(_is_within(selection, self.scopes) for selection in listed_selections(selector or ""))


def _is_within(selection: Selection, scopes: Sequence[str]) -> bool:
    if not selection.root or selection.flag_set is not None:
        return False  # it may be any team's program
    return any(f"{selection.root}.".startswith(f"{scope}.") for scope in scopes)


def dismiss_command(name: str) -> str:
    separator = "=" if name.startswith("-") else " "
    return f"onevalue dismiss --program{separator}{shlex.quote(name)}"


def encode_fields(fields: Dismissal | Cleared) -> bytes:
    return canonical(fields._asdict())


def decode_dismissal(payload: bytes) -> Dismissal | None:
    match _loaded(payload):
        case {"name": str(name), "scopes": list() | None as scopes, "author": str(author)}:
            if all(isinstance(scope, str) for scope in scopes or ()):
                return Dismissal(name, scopes, author)
    return None


def decode_cleared(payload: bytes) -> Cleared | None:
    match _loaded(payload):
        case {"has_cleared": bool(has_cleared), "has_refused": bool(has_refused)}:
            return Cleared(has_cleared, has_refused)
    return None


def _loaded(payload: bytes) -> object:
    try:
        return json.loads(payload)
    except ValueError, RecursionError:
        return None
