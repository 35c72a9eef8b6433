"""Health checks for what other writers can leave behind: a schema violation, and a nearly full document."""

from functools import lru_cache

from onevalue.common.escaping import escape_controls
from onevalue.common.problems import Problem
from onevalue.document.values import canonical
from onevalue.store.schema import Schema
from onevalue.store.state import State

FULL_SHARE = 0.9


@lru_cache(maxsize=1)
def document_problems(state: State, _digest: str, schema: Schema | None, size_max: int) -> list[Problem]:
    """Return a state's problems. The digest is part of the cache key, since equal states can differ in overrides."""
    problems = []
    if schema is not None and (refusal := schema.refusal(state.whole)) is not None:
        restore = "" if state.count else ", or after a loss of all data, run `onevalue restore`"
        problems.append(Problem(escape_controls(refusal), f"write a valid value there{restore}"))
    size = len(state.without_stage.text)
    if state.view.context.overrides:
        size = max(size, len(canonical(state.view.permanent)))
    if size >= FULL_SHARE * size_max:
        text = f"the value takes {size * 100 // size_max}% of its limit of {size_max} bytes"
        problems.append(Problem(text, "remove keys, or raise --value-size-max"))
    return problems
