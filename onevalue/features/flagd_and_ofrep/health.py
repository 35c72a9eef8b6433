"""What a node that serves flags reports about them: in `status`, in its log, and in responses to writes."""

from collections.abc import Iterator

from onevalue.common.monitoring.logs import LimitedLog, class_log
from onevalue.common.monitoring.problems import NAMED_MAX, Problem
from onevalue.common.text.wording import abridged
from onevalue.document.paths import Path, path_text
from onevalue.document.values import Value
from onevalue.flags.export.exported_document import Export, export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.export.flagd_document import EXPORT_SIZE_MAX
from onevalue.flags.export.private_keys import misplaced_audiences
from onevalue.flags.export.size_growth import growth_size
from onevalue.flags.flagd.rules import shown, shown_name
from onevalue.flags.review.findings import Code, Finding, note
from onevalue.flags.shapes import GROUP, is_entry
from onevalue.health.document.flags import first_problems
from onevalue.node.assembly import Parts
from onevalue.store.state import State

HIDDEN_MAX = 20  # number of requested names that `flags` hides which a node remembers
HIDDEN_REPORTED_S = 600.0  # how long such a name is reported after its last request
MISPLACED_SHOWN_MAX = 20

OVERFILLED = (
    f"all flags together now exceed the {EXPORT_SIZE_MAX // 2**20} MiB of flagd's document, so some are false or"
    " missing in a --flags-file and for providers without a selector. Give each provider a FLAGD_SOURCE_SELECTOR"
)


class FlagHealth:
    """Checks the flags of this host's value.

    Args:
        has_flagd: whether the node serves `Export.flagd_json`.
    """

    _log = class_log("onevalue.features.flags.health.FlagHealth")

    def __init__(self, parts: Parts, *, has_flagd: bool) -> None:
        self._store = parts.store
        self._seconds = parts.clock.seconds
        self._has_flagd = has_flagd
        self._lines = LimitedLog(self._log, self._seconds)
        self._state: State | None = None
        self._export = export({})
        self._measured = self._export
        self._measured_size = 0  # of its document without a selector
        self._hidden: dict[str, float] = {}  # the time of each name's last request

    @property
    def export(self) -> Export:
        state = self._store.here
        if state is not self._state:
            before = self._export
            self._export = export(state.value)
            self._state = state
            new = [
                (name, why) for name, why in self._export.invalid.items() if (name, why) not in before.invalid.items()
            ]
            if new:
                name, why = new[0]
                problems = f"programs cannot use flag {shown(name)}: {why}"
                self._lines.error("the flags of {tag} are broken: {problems}", tag=state.tag, problems=problems)
        return self._export

    def findings(self, before: Value, value: Value) -> list[Finding]:
        """Return a note for the write that overfills flagd's document without a selector."""
        old = export(before)
        new = export(value)
        added_size = growth_size(old, new)
        if added_size <= 0 and self._measured is not old:  # a kill switch must not wait for the first measurement
            return []
        self._measured_size += growth_size(self._measured, new)
        self._measured = new
        if self._measured_size - added_size <= EXPORT_SIZE_MAX < self._measured_size:
            return [note(OVERFILLED, Code.NO_ROOM)]
        return []

    def ofrep_status(self) -> dict[str, object]:
        """Name the keys that OFREP omits by a guess. They may be ordinary settings, so they fail no health check."""
        exported = self.export
        paths = []
        for name, group in exported.having(_misplaced_in):
            if exported.is_public(name):
                paths += [shown_name(path_text((*group.path, key))) for key in _misplaced_in(name, group)]
        if not paths:
            return {}
        return {"hidden_from_ofrep": abridged(sorted(paths), MISPLACED_SHOWN_MAX, "and {} more")}

    def requested(self, name: str) -> None:
        if self._is_hidden(name):
            self._hidden.pop(name, None)
            self._hidden = dict([*self._hidden.items(), (name, self._seconds())][-HIDDEN_MAX:])

    def _is_hidden(self, name: str) -> bool:
        flag = self.export.named.get(name)
        return flag is not None and "flags" in self.export.named and flag.path[0] != "flags"

    def problems(self) -> Iterator[Problem]:
        exported = self.export
        yield from first_problems([*_collisions(exported)], "rename or remove one of the two keys")
        if self._has_flagd:
            unreadable = [
                f"flagd's providers do not get flag {shown(name)}: it {why}"
                for name, why in sorted(exported.unreadable.items())
            ]
            yield from first_problems(unreadable, "shorten that key, or flatten that value")
        since_s = self._seconds() - HIDDEN_REPORTED_S
        if hidden := [shown(name) for name, at_s in self._hidden.items() if at_s > since_s and self._is_hidden(name)]:
            text = (
                f"programs on {self._store.host} request {', '.join(hidden[-NAMED_MAX:])}, but OFREP serves only .flags"
            )
            yield Problem(text, "move those keys into .flags, or remove .flags", here=True)


def _misplaced_in(_name: str, flag: ExportedFlag) -> list[str]:
    return misplaced_audiences(flag.source, flag.path) if flag.kind is GROUP else []


def _collisions(exported: Export) -> Iterator[str]:
    for name, flag in exported.shadowed:
        winner = exported.named[name]
        are_groups = winner.kind is GROUP and flag.kind is GROUP
        if not (are_groups and is_entry(winner.path)):
            hidden = _shown(flag.path)
            yield f"the flag name {shown(name)} means {_shown(winner.path)}, so programs cannot read {hidden}"


def _shown(path: Path) -> str:
    return shown(path_text(path))
