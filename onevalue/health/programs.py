"""The programs that this node serves, and whether each has the value.

A program is listed while its stream is open, so one that exits leaves, and one that is frozen falls behind. It confirms
by acknowledging an HTTP/2 PING, or by a heartbeat. The heartbeats of `watch --exec` also report its `Progress`.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from math import inf
from typing import TypeVar

from onevalue.common.escaping import escape_controls
from onevalue.common.problems import Problem
from onevalue.health.progress import INTERVAL_S
from onevalue.store.state import shortened
from onevalue.store.store import Store

OVERDUE_AFTER_S = 5.0
DISCONNECTED_SHOWN_S = 300.0
SILENT_AFTER_S = 3 * INTERVAL_S
FORGOTTEN_AFTER_S = 900.0  # a silent watcher or a dropped program may have been killed on purpose

PROGRAMS_MAX = 60_000
"""Twice a node's connections. One address may have half. Further streams are served, but not counted."""

WATCHERS_MAX = TAGS_MAX = 1024
NAME_SIZE_MAX = 48
KEPT_SIZE_MAX = 160  # of the keys that a problem names for a program

_STUCK = {
    "hung": ("hangs", "kill that run; if it is only slow, give `onevalue watch` a longer --stuck-after"),
    "failing": ("keeps failing", "see the log of `onevalue watch` there"),
    "silent": (
        "is frozen or was killed",
        f"restart `onevalue watch` there, or this clears {FORGOTTEN_AFTER_S / 60:g} min after its last heartbeat",
    ),
}
_RESTORE_FIRST = "this node has no value: run `onevalue restore FILE`. A program that restarts first loses its flags"
_WRITE_AGAIN = "bring back the member that accepted those writes. If they are lost, write these keys again"
_V = TypeVar("_V")


@dataclass(slots=True, eq=False)
class Version:
    """One value of this host. A program that confirmed it has been behind since it was superseded."""

    superseded_s: float = inf


@dataclass(frozen=True, slots=True)
class Tally:
    """Program counts. `overdue` have been behind for OVERDUE_AFTER_S, and `slowest` for `behind_s`."""

    connected: int = 0
    have: int = 0
    overdue: int = 0
    disconnected: int = 0
    behind_s: float = 0.0
    slowest: str = ""

    def __add__(self, other: "Tally") -> "Tally":
        counts = self.connected + other.connected, self.have + other.have, self.overdue + other.overdue
        lag = max((self.behind_s, self.slowest), (other.behind_s, other.slowest))
        return Tally(*counts, self.disconnected + other.disconnected, *lag)

    @property
    def is_settled(self) -> bool:
        return self.have + self.overdue >= self.connected

    @property
    def lag(self) -> str:
        return f"{self.slowest or 'one'} is {self.behind_s:.{int(self.behind_s < OVERDUE_AFTER_S)}f} s behind"


@dataclass(slots=True)
class _Program:
    name: str
    address: str
    version: Version | None = None  # None until the program is known to send receipts
    state: str = ""
    heartbeat_s: float = 0.0
    is_replaced: bool = False  # a watcher of the same name has started since
    kept: str = ""  # the keys in which the program has writes that this node lacks
    kept_since_s: float = inf


class Programs:
    def __init__(self, seconds: Callable[[], float], store: Store) -> None:
        self.version = Version()
        self._seconds, self._store = seconds, store
        self._value_tag = store.here.value_tag
        self._versions: dict[str, Version] = {}  # by state tag
        self._streams: dict[object, _Program] = {}
        self._addresses: Counter[str] = Counter()
        self._watchers: dict[str, _Program] = {}
        self._departed: dict[str, tuple[int, float]] = {}  # by name and address: how many, and when the last left
        self._dropped: dict[str, tuple[_Program, float]] = {}  # by name and address
        self._changed()
        store.observe(self._changed)

    def __len__(self) -> int:
        return len(self._streams)

    def _changed(self, _: object = None) -> None:
        if self._value_tag != self._store.here.value_tag:
            self.version.superseded_s = self._seconds()
            self.version, self._value_tag = Version(), self._store.here.value_tag
        for state in (self._store.current, self._store.here):
            _put_last(self._versions, state.tag, self.version, TAGS_MAX)

    def connect(self, stream: object, name: str, address: str) -> None:
        """List a stream. It counts from its first `confirm`, because a proxy may block the client's heartbeats."""
        program = self._program(name, address)
        if len(self._streams) < PROGRAMS_MAX and self._addresses[program.address] < PROGRAMS_MAX // 2:
            self._streams[stream] = program
            self._addresses[program.address] += 1

    def confirm(self, stream: object, version: Version | str | None = None) -> bool:
        """Record that a program has this version, or the state with this tag. Return whether the stream is listed."""
        if (program := self._streams.get(stream)) is None:
            return False
        if program.version is None:
            program.version = Version(self._seconds())
            self._dropped.pop(label := _label(program), None)
            if (departed := self._departed.pop(label, None)) and departed[0] > 1:
                self._departed[label] = departed[0] - 1, departed[1]
        program.version = (self._versions.get(version) if isinstance(version, str) else version) or program.version
        return True

    def note_kept(self, stream: object, kept: str) -> None:
        """Record the keys in which a program keeps a newer value than this node's; "" if there are none."""
        if (program := self._streams.get(stream)) is not None:
            program.kept = shortened(escape_controls(kept), KEPT_SIZE_MAX)
            program.kept_since_s = min(program.kept_since_s, self._seconds()) if kept else inf

    def disconnect(self, stream: object, *, is_dropped: bool = False) -> None:
        """Unlist a stream. A program that this node dropped for not reading is still running, so it stays behind."""
        if (program := self._streams.pop(stream, None)) is None:
            return
        self._addresses[program.address] -= 1
        if not self._addresses[program.address]:
            del self._addresses[program.address]
        if is_dropped and program.version not in (None, self.version):
            _put_last(self._dropped, _label(program), (program, self._seconds()), PROGRAMS_MAX)
        elif program.version is not None:
            now, (count, left_s) = self._seconds(), self._departed.get(label := _label(program), (0, -inf))
            _put_last(self._departed, label, (count * (now - left_s < DISCONNECTED_SHOWN_S) + 1, now), PROGRAMS_MAX)

    def report(self, watcher_id: str, name: str, address: str, state: str) -> None:
        """Record a watcher's progress. A full table drops the newest of the address and name with the most entries."""
        new, watchers = self._program(name, address), self._watchers
        new.version, new.state, new.heartbeat_s = self.version, state, self._seconds()
        if (key := shortened(watcher_id, NAME_SIZE_MAX)) not in watchers:
            watchers = {k: w for k, w in watchers.items() if new.heartbeat_s - w.heartbeat_s < FORGOTTEN_AFTER_S}
            for each in watchers.values():
                each.is_replaced |= (each.name, each.address) == (new.name, new.address)
        self._watchers, watchers[key] = watchers, new
        if state == "stopped":
            del watchers[key]
        elif len(watchers) > WATCHERS_MAX:
            uses = Counter(part for each in watchers.values() for part in (each.address, _label(each)))
            del watchers[max(reversed(watchers), key=lambda k: (uses[watchers[k].address], uses[_label(watchers[k])]))]

    def tally(self) -> Tally:
        now, current = self._seconds(), self.version
        have = [each.version for each in self._streams.values()].count(current)
        dropped = [program for program, at_s in self._dropped.values() if now - at_s < FORGOTTEN_AFTER_S]
        listed = [*self._streams.values(), *dropped]
        behind = [(v.superseded_s, p) for p in listed if (v := p.version) and v is not current]
        overdue = sum(now - since_s >= OVERDUE_AFTER_S for since_s, _ in behind)
        left = sum(count for count, left_s in self._departed.values() if now - left_s < DISCONNECTED_SHOWN_S)
        since_s, slowest = min(behind, key=lambda each: each[0], default=(now, None))
        return Tally(have + len(behind), have, overdue, left, now - since_s, _label(slowest) if slowest else "")

    def problems(self, *, failure_is_reported: bool) -> Iterator[Problem]:
        """Yield one problem for all overdue programs, one for all that are ahead, and one for each stuck watcher."""
        if (tally := self.tally()).overdue:
            others = f", and {tally.overdue - 1} more" if tally.overdue > 1 else ""
            remedy = "resume or restart that program" if self._store.current.count else _RESTORE_FIRST
            yield Problem(f"program {tally.lag}{others}", remedy, here=True)
        yield from self._programs_ahead()
        for label, why in dict.fromkeys((_label(w, "`"), self._condition(w)) for w in self._watchers.values()):
            if why in _STUCK and not (why == "failing" and failure_is_reported):
                yield Problem(f"`watch --exec {label} {_STUCK[why][0]}", _STUCK[why][1], here=True)

    def _programs_ahead(self) -> Iterator[Problem]:
        latest_s = self._seconds() - OVERDUE_AFTER_S
        ahead = [program for program in self._streams.values() if program.kept_since_s <= latest_s]
        if ahead:
            others = f", and {len(ahead) - 1} more programs are ahead" if len(ahead) > 1 else ""
            text = f"program {_label(ahead[0])} keeps newer values of {ahead[0].kept} than this node has{others}"
            yield Problem(text, _WRITE_AGAIN, here=True)

    def _condition(self, watcher: _Program) -> str:
        silence_s = self._seconds() - watcher.heartbeat_s
        if silence_s <= SILENT_AFTER_S:
            return watcher.state
        is_current = watcher.state == "idle" and watcher.version is self.version
        return "" if is_current or watcher.is_replaced or silence_s >= FORGOTTEN_AFTER_S else "silent"

    def _program(self, name: str, address: str) -> _Program:
        """`address` is "" for a local client, which is shown with this host's name."""
        return _Program(shortened(escape_controls(name), NAME_SIZE_MAX) or "unnamed", address or self._store.host)


def _label(program: _Program, quote: str = "") -> str:
    return f"{program.name}{quote} on {program.address}"


def _put_last(table: dict[str, _V], key: str, value: _V, length_max: int) -> None:
    table.pop(key, None)
    table[key] = value
    if len(table) > length_max:
        del table[next(iter(table))]
