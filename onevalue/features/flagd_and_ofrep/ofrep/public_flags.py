"""The flags that browsers may see, prepared for evaluation. A write costs only what it changes of them."""

from collections.abc import Generator

from onevalue.document.paths import Path
from onevalue.document.values import is_same
from onevalue.features.flagd_and_ofrep.evaluation import Flag
from onevalue.flags.export.exported_document import Export, export
from onevalue.flags.shapes import Kind
from onevalue.store.state import State


class PublicFlags:
    """The public flags of one export. Each is prepared at its first request, unless `before` has it already."""

    def __init__(self, exported: Export, before: PublicFlags | None) -> None:
        self.export = exported
        self._by_name: dict[str, Flag] = {}
        self._names: list[str] | None = None
        self._all: list[Flag] | None = None
        if before is None or not _have_same_settings(before.export, exported):
            return
        changed = _changed_names(before.export, exported)
        self._by_name = before._by_name.copy()  # noqa: SLF001  # the same class
        for name in changed:
            self._by_name.pop(name, None)
        if all(_position(before.export, name) == _position(exported, name) for name in changed):
            self._names = before._names  # noqa: SLF001  # as above

    def prepared(self, name: str) -> Flag:
        if name not in self._by_name:
            self._by_name[name] = Flag(self.export.named[name], self.export.metadata)
        return self._by_name[name]

    def prepare_all(self) -> Generator[None, None, list[Flag]]:
        """Return all flags, by path. Yield wherever the caller may pause."""
        if self._names is None:
            self._names = [*self.export.public]
        if self._all is None:
            for name in self._names:
                if name not in self._by_name:
                    self.prepared(name)
                    yield
            self._all = [self._by_name[name] for name in self._names]
        return self._all


def concerns_browsers(old: State, new: State) -> bool:
    """Return whether browsers must fetch their flags again after a change of the value."""
    # After our last event, a browser may have fetched from the node with the concurrent write, which lacked ours.
    if new.is_merged:
        return True
    if not (isinstance(old.value, dict) and isinstance(new.value, dict)):
        return True
    before = export(old.value)
    after = export(new.value)
    return not _have_same_settings(before, after) or bool(_changed_names(before, after))


def _have_same_settings(old: Export, new: Export) -> bool:
    """Return whether two exports agree in all that affects the responses for their unchanged flags."""
    if type(old.document.get("flags", ())) is not type(new.document.get("flags", ())):
        return False
    return is_same(old.metadata, new.metadata) and old.segments_hidden_by_use == new.segments_hidden_by_use


def _changed_names(old: Export, new: Export) -> list[str]:
    return [name for name in new.changed_names(old) if old.is_public(name) or new.is_public(name)]


def _position(exported: Export, name: str) -> tuple[Path, Kind] | None:
    """Return what decides a name's position in a bulk response; None if it is not public."""
    if not exported.is_public(name):
        return None
    flag = exported.named[name]
    return flag.path, flag.kind
