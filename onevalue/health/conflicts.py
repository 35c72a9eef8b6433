"""The health check for conflicts. They replicate with the state, so every host reports the same ones."""

from collections.abc import Iterator

from onevalue.common.escaping import harmless
from onevalue.common.problems import NAMED_MAX, Trouble
from onevalue.document.paths import path_text
from onevalue.store.state import State, context_of

PATH_SHOWN_MAX = 80
"""Characters of a key's path in a health message."""


def conflict_problems(state: State) -> Iterator[Trouble]:
    """Yield the unresolved conflicts and possible losses of a state. They are the fleet's problems, not this host's."""
    context = context_of(state)
    if paths := sorted({each.path for each in context.conflicts}):
        names = ", ".join(harmless(path_text(path)[:PATH_SHOWN_MAX]) for path in paths[:NAMED_MAX])
        more = f" and {len(paths) - NAMED_MAX} more keys" if len(paths) > NAMED_MAX else ""
        remedy = "restore the change as `onevalue status` shows, or accept the current value: onevalue dismiss"
        yield Trouble(f"a concurrent write overwrote a change to {names}{more}", remedy)
    if tags := context.possibly_lost:
        text = (
            f"the merge with {harmless(', '.join(tags[:NAMED_MAX]))} may have overwritten changes that are not listed"
        )
        yield Trouble(text, "compare `onevalue history` on the hosts, restore what is missing, then: onevalue dismiss")
