"""`--flags-file`: the export as a file, for programs that must start while their node is down."""

from onevalue.document.flag_export import Export, export
from onevalue.node.value_file import ValueFile
from onevalue.store.state import State


class FlagsFile(ValueFile):
    name = "flags file"
    _export: Export | None = None
    _exported: tuple[State, bytes] | None = None

    def content(self, state: State) -> bytes:
        if self._exported is None or self._exported[0] is not state:
            self._export = export(state.value, self._export)
            self._exported = state, self._export.flagd_json()
        return self._exported[1]
