"""Health checks for what other writers and merges can do to the document, apart from conflicts."""

from collections.abc import Iterable, Iterator
from functools import lru_cache

from onevalue.common.escaping import escape_controls, first_few
from onevalue.common.members import OLDEST_SUPPORTED_RELEASE, Member, is_too_old, release_text
from onevalue.common.problems import NAMED_MAX, Problem
from onevalue.document.paths import Path, path_text
from onevalue.document.values import canonical
from onevalue.health.conflicts import PATH_SHOWN_MAX
from onevalue.store.crdt.registers import is_broken_flag
from onevalue.store.schema import Schema
from onevalue.store.state import State

FULL_SHARE = 0.9


@lru_cache(maxsize=1)
def document_problems(state: State, _digest: str, schema: Schema | None, size_max: int) -> list[Problem]:
    """Return a state's problems. The digest is part of the cache key, since equal states can differ in overrides."""
    problems = []
    refusal = None if schema is None else schema.refusal(state.whole)
    if refusal is not None:
        restore = "" if state.count else ", or after a loss of all data, run `onevalue restore FILE`"
        problems.append(Problem(escape_controls(refusal), f"write a valid value there{restore}"))
    size = len(state.without_stage.text)
    if state.view.context.overrides:
        size = max(size, len(canonical(state.view.permanent)))
    if size >= FULL_SHARE * size_max:
        text = f"the value takes {size * 100 // size_max}% of its limit of {size_max} bytes"
        problems.append(Problem(text, "remove keys, or raise --value-size-max"))
    return problems


def flag_problems(state: State) -> Iterator[Problem]:
    """Yield a problem for flags whose default variant does not exist. Two valid, concurrent edits can cause that."""
    if broken := _broken_flags(state):
        names = _listed([path_text(path)[:PATH_SHOWN_MAX] for path in broken])
        text = f"the default variant of {names} does not exist, so programs use their own default"
        yield Problem(text, "add the variant, or set defaultVariant to an existing one")


def release_problems(members: Iterable[Member]) -> Iterator[Problem]:
    if names := [member.name for member in members if is_too_old(member.tags)]:
        oldest = release_text(OLDEST_SUPPORTED_RELEASE)
        text = f"a release before {oldest} runs on {_listed(names)}, which is too old for this cluster"
        yield Problem(text, "upgrade or stop the node there")


@lru_cache(maxsize=1)
def _broken_flags(state: State) -> list[Path]:
    has_flags = isinstance(state.value, dict) and b'"defaultVariant"' in state.text
    objects = [(Path(), state.value)] if has_flags else []
    for path, value in objects:
        if isinstance(value, dict):
            objects += [((*path, name), child) for name, child in value.items() if isinstance(child, dict)]
    return sorted(path for path, value in objects if is_broken_flag(value, path))


def _listed(names: list[str]) -> str:
    return escape_controls(first_few(names, NAMED_MAX))
