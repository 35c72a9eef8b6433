"""Health checks for what merging can do to the document, apart from conflicts."""

from collections.abc import Iterable, Iterator
from functools import lru_cache

from onevalue.common.escaping import escape_controls
from onevalue.common.members import HTTP_TAG, KEYS_TAG, Member
from onevalue.common.problems import NAMED_MAX, Problem
from onevalue.document.paths import Path, path_text
from onevalue.health.conflicts import PATH_SHOWN_MAX
from onevalue.store.crdt.registers import is_broken_flag
from onevalue.store.state import State


def flag_problems(state: State) -> Iterator[Problem]:
    """Yield a problem for flags whose default variant does not exist. Two valid, concurrent edits can cause that."""
    if broken := _broken_flags(state):
        names = _listed([path_text(path)[:PATH_SHOWN_MAX] for path in broken])
        text = f"the default variant of {names} does not exist, so programs use their own default"
        yield Problem(text, "add the variant, or set defaultVariant to an existing one")


def release_problems(members: Iterable[Member]) -> Iterator[Problem]:
    if names := [each.name for each in members if HTTP_TAG in each.tags and KEYS_TAG not in each.tags]:
        text = f"a release before 0.3 runs on {_listed(names)}, so concurrent writes can be lost"
        yield Problem(text, "upgrade or stop the node there")


@lru_cache(maxsize=1)
def _broken_flags(state: State) -> list[Path]:
    has_flags = isinstance(state.value, dict) and b'"defaultVariant"' in state.text
    objects = [(Path(), state.value)] if has_flags else []
    for path, value in objects:
        if isinstance(value, dict):
            objects += [((*path, name), each) for name, each in value.items() if isinstance(each, dict)]
    return sorted(path for path, value in objects if is_broken_flag(value, path))


def _listed(names: list[str]) -> str:
    more = f" and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else ""
    return escape_controls(", ".join(names[:NAMED_MAX])) + more
