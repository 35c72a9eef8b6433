"""Report broken flags. Every node does, since the Python client evaluates flags whatever the node's options."""

from collections.abc import Iterator, Sequence

from onevalue.common.monitoring.problems import NAMED_MAX, Problem
from onevalue.common.text.wording import and_more
from onevalue.document.paths import find
from onevalue.document.values import Value
from onevalue.flags.export.exported_document import Export, export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.flagd.rules import shown_name
from onevalue.flags.shapes import may_have_flags
from onevalue.store.crdt.registers import is_broken_flag
from onevalue.store.state import State
from onevalue.store.store import Store


class InvalidFlags:
    def __init__(self, store: Store, *, serves_file: bool) -> None:
        self._store = store
        self._remedy = "correct it, or revert its last change: onevalue undo .PATH"
        if serves_file:
            self._remedy = "correct the file"
        self._state: State | None = None
        self._problems: list[Problem] = []

    def problems(self) -> list[Problem]:
        state = self._store.here
        if state is not self._state:
            self._state = state
            texts = []
            if may_have_flags(state.text):
                texts = [*_invalid(export(state.value), self._store.current.value)]
            self._problems = [*first_problems(texts, self._remedy)]
        return self._problems


def _has_problems(name: str, flag: ExportedFlag) -> bool:
    return name == flag.name and bool(flag.problems)


def _invalid(exported: Export, value: Value) -> Iterator[str]:
    for name, flag in exported.having(_has_problems):
        if is_broken_flag(find(value, flag.path), flag.path):  # integrity.py reports a missing default variant
            continue
        what = "invalid and not served" if flag.fault else "partly invalid"
        yield f"flag {shown_name(name)} is {what}: {flag.problems[0]}"


def first_problems(texts: Sequence[str], remedy: str) -> Iterator[Problem]:
    yield from (Problem(text, remedy) for text in texts[:NAMED_MAX])
    if rest := and_more(len(texts) - NAMED_MAX, "{} more flags have such a problem"):
        yield Problem(rest)
