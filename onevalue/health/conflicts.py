"""The health check for write conflicts. Conflicts replicate with the state, so every host reports the same ones."""

from collections.abc import Iterator

from onevalue.common.escaping import escape_controls
from onevalue.common.problems import NAMED_MAX, Problem
from onevalue.document.paths import path_text
from onevalue.store.state import State, context_of

PATH_SHOWN_MAX = 80
"""The maximum number of characters of a key's path in a health message."""


def conflict_problems(state: State) -> Iterator[Problem]:
    """Yield a fleet-wide problem for each of a state's unresolved conflicts and possibly lost changes."""
    context = context_of(state)
    if paths := sorted({each.path for each in context.conflicts}):
        names = ", ".join(escape_controls(path_text(path)[:PATH_SHOWN_MAX]) for path in paths[:NAMED_MAX])
        more = f" and {len(paths) - NAMED_MAX} more keys" if len(paths) > NAMED_MAX else ""
        remedy = "restore the change as `onevalue status` shows, or accept the current value: onevalue dismiss"
        yield Problem(f"a concurrent write overwrote a change to {names}{more}", remedy)
    if tags := context.possibly_lost:
        named = escape_controls(", ".join(tags[:NAMED_MAX]))
        text = f"the merge with {named} may have overwritten changes that are not listed"
        yield Problem(text, "compare `onevalue history` on the hosts, restore what is missing, then: onevalue dismiss")
