"""Run a program once for each write of a fleet: `onevalue watch --own-writes`, the same on every host.

Each node's history has all writes that its own clients have made. So nobody has to agree who tells what. `OwnWrites`
finds those that are new, and `Cursor` keeps the last one that was told in a file, for the next start.
"""

import json
import os
import secrets
import signal
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from onevalue.cli.changes import changes_by, others_in
from onevalue.cli.history import LIMIT_MAX, entries_in
from onevalue.cli.program_runner import STOP_TIME_MAX_S, EndedError, Program, environment, handling, stop_signals
from onevalue.cli.subcommand import UsageError, json_text, shortened
from onevalue.client.event_stream import StateFollower
from onevalue.client.nodes import Nodes
from onevalue.client.responses import Reading, document_of
from onevalue.client.subscription import Disconnected, Received, hear
from onevalue.common.errors import ClientError
from onevalue.document.paths import differences, path_text, with_part_of
from onevalue.document.values import Value, is_same
from onevalue.store.state import State

LIMIT_MIN = 8
"""Newest entries of the history that are read at first. If all of them are new, more are read."""

SEEN_MAX = 2 * LIMIT_MAX
"""Writes that are remembered as seen. The history of a node has at most half as many."""

LINE_SHOWN_MAX = 200
"""Characters of a line in ONEVALUE_CHANGES."""

DECIDED_LOOKS_MAX = 20
DECIDED_PAUSE_S = 0.05
"""Looks for a write that voters have decided, and the pause between them: it is heard before the history has it."""

Key = tuple[str, float]
"""Tag and time of a write. After a reset of the cluster, another write may get the same tag."""


@dataclass(frozen=True)
class LocalWrite:
    """A write that a client has made at this node.

    Attributes:
        reading: the state that it made.
        before: the newest state before it that the node knows; None if there is none.
    """

    reading: Reading
    before: State | None

    @property
    def changes_nothing(self) -> bool:
        """Whether the value was the same before. If the node has missed a write in between, nobody knows."""
        state, before = self.reading.state, self.before
        if before is None or self.reading.document.get("changes"):
            return False
        return state.count <= before.count + 1 and state.text == before.text

    @property
    def document(self) -> dict[str, object]:
        """The write for programs, with the parts that it changed."""
        old, new = self._sides()
        changed = [((), {"new": new})] if self.before is None else differences(old, new, in_lists=False)
        parts = [{"path": path_text(path), **sides} for path, sides in changed]
        facts = {"generation": self.reading.generation, "tag": self.reading.tag}
        state = self.reading.state
        facts |= {"origin": state.origin, "time": state.time, "author": state.author, "message": state.message}
        return {**facts, "changes": parts, "value": new}

    @property
    def lines(self) -> str:
        """The same parts for people, one on a line: `.checkout: true -> false`."""
        state, before, others = self.reading.state, self.before, others_in(self.reading)
        if before is not None and others:
            old, new = self._sides()
            # If this write seems to have changed nothing else, what the node knows is better than nothing.
            before = State(before.generation, old) if not is_same(old, new) else before
        found = changes_by(state, before, others)
        return "\n".join(shortened(line, LINE_SHOWN_MAX) for line in found)

    def _sides(self) -> tuple[Value, Value]:
        """Return the values before and after, without what others have changed in between. Their nodes tell that."""
        new = self.reading.state.newest
        old = None if self.before is None else self.before.newest
        for path in others_in(self.reading):
            old = with_part_of(old, path, new)
        return old, new


class Cursor:
    """The file that keeps which write was told last.

    Attributes:
        last: that write; None if there is no file yet.

    Raises:
        UsageError: the file has something else in it.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self.last = _key_in(path)

    def save(self, key: Key) -> None:
        """Replace the file. It is whole at every moment, also after a power cut. Raise OSError if that fails."""
        new = self._path.with_name(f"{self._path.name}.new")
        with new.open("w") as file:
            json.dump({"tag": key[0], "time": key[1]}, file)
            file.flush()
            os.fsync(file.fileno())
        new.replace(self._path)


def _key_in(path: Path) -> Key | None:
    try:
        data = path.read_bytes()
    except FileNotFoundError:
        return None
    with suppress(ValueError):
        match json.loads(data):
            case {"tag": str(tag), "time": int() | float() as written}:
                return tag, written
    what = f"--own-writes {path}: this file was not made by `onevalue watch`, or is damaged"
    raise UsageError(f"{what}. Name another one, or remove it to begin with the next write")


class OwnWrites:
    """Finds the writes that clients have made at a node, and that were not told yet.

    Args:
        nodes: this one node.
        told: what was told last. At the first start, all that is there counts as told.
        tell: gets a sentence at the first start.
    """

    def __init__(self, nodes: Nodes, told: Cursor, tell: Callable[[str], None]) -> None:
        self._nodes = nodes
        self._told = told
        self._tell = tell
        self._seen: dict[Key, None] = {}
        self._begun = False
        self._heard: Reading | None = None

    def find(self, heard: Reading) -> Sequence[LocalWrite]:
        """Return the new ones, the oldest first. `heard` is the newest state that the node has sent.

        Raises:
            ClientError: the node does not answer, or refuses.
            OSError: the file cannot be made.
        """
        name, is_new, self._heard = heard.document.get("node"), heard != self._heard, heard
        entries = self._newest() if self._begun else self._begin()
        if is_new and _is_decided(heard, name):
            for _ in range(DECIDED_LOOKS_MAX):
                if _key(heard) in self._seen or heard in entries:
                    break
                time.sleep(DECIDED_PAUSE_S)
                entries = self._newest()
        found, others = [], []
        for at, each in enumerate(entries):
            if each.document.get("source") != "set" and not _is_decided(each, name):
                others.append(each)
            elif _key(each) not in self._seen:
                older = (other.state for other in entries[at + 1 :] if other.generation < each.generation)
                found.append(LocalWrite(each, next(older, None)))
        self._see(others)
        return found[::-1]

    def told(self, news: LocalWrite) -> None:
        """Do not find this one again. Raise OSError if the file cannot be written."""
        self._see([news.reading])
        self._told.save(_key(news.reading))

    def _begin(self) -> Sequence[Reading]:
        entries = self._read(LIMIT_MAX)
        keys, last = [_key(each) for each in entries], self._told.last
        if last is None:
            self._told.save(keys[0] if keys else ("", 0.0))
            self._see(entries)
            self._tell(f"the next write at {self._nodes.urls[0]} is the first one to be told")
        elif last in keys:
            self._see(entries[keys.index(last) :])
        else:  # the history is shorter, or another one
            self._see([each for each in entries if each.state.time <= last[1]])
        self._begun = True
        return entries

    def _newest(self) -> Sequence[Reading]:
        """Return the newest entries, back to one that was seen."""
        limit = LIMIT_MIN
        while True:
            entries = self._read(limit)
            if limit == LIMIT_MAX or len(entries) < limit or any(_key(each) in self._seen for each in entries):
                return entries
            limit = min(8 * limit, LIMIT_MAX)

    def _read(self, limit: int) -> Sequence[Reading]:
        entries = entries_in(document_of(self._nodes.read(f"/v1/history?limit={limit}")))
        return [each for each in entries if each.document.get("source") != "copy"]

    def _see(self, entries: Sequence[Reading]) -> None:
        """Remember these, which stand in the order of the history: the newest first."""
        self._seen.update((_key(each), None) for each in reversed(entries))
        while len(self._seen) > SEEN_MAX:
            del self._seen[next(iter(self._seen))]


def _key(reading: Reading) -> Key:
    return reading.tag, reading.state.time


def _is_decided(reading: Reading, name: object) -> bool:
    """Return whether voters have decided a write of this node. It may have come to the history by any way."""
    return reading.state.is_strict and reading.state.origin == name


class WriteNotifier:
    """Runs the program for one new write after the other. A signal ends that, but not in the middle of a run.

    Args:
        program: runs for each write.
        writes: finds them.
        tell: gets a sentence when something fails. It is tried again at the next call of `go_on`.
        all_writes: also run it for writes that changed nothing.
    """

    def __init__(
        self, program: Program, writes: OwnWrites, tell: Callable[[str], None], *, all_writes: bool = False
    ) -> None:
        self._program = program
        self._writes = writes
        self._tell = tell
        self._all_writes = all_writes
        self._waiting: list[LocalWrite] = []
        self._runs = self._ended = False

    def go_on(self, heard: Reading) -> None:
        """Run the program for all that is new. `heard` is the newest state that the node has sent."""
        while self._waiting or self._find(heard):
            self._runs = True
            done = self._is_told(self._waiting[0])
            self._runs = False
            if self._ended:
                signal.alarm(0)
                raise EndedError
            if not done:
                return
            self._waiting.pop(0)

    def end(self, *_: object) -> None:
        """End at once, or after the present run. This is a signal handler."""
        self._ended = True
        if not self._runs:
            raise EndedError
        signal.alarm(STOP_TIME_MAX_S)

    def kill(self, *_: object) -> None:
        """Kill the present run. This is a signal handler."""
        self._program.kill()

    def _find(self, heard: Reading) -> bool:
        try:
            self._waiting += self._writes.find(heard)
        except ClientError as error:
            if error.status is not None and error.status < 500:
                raise
            self._tell(f"the history cannot be read, trying again: {error}")
            self._program.progress.end(ok=False)
        else:
            self._program.progress.end(ok=True)
        return bool(self._waiting)

    def _is_told(self, news: LocalWrite) -> bool:
        """Run the program for a write, unless it changed nothing. Return False if that is to be done again."""
        if self._all_writes or not news.changes_nothing:
            text = json_text(news.reading.state.newest)
            variables = {**environment(news.reading, text), "ONEVALUE_CHANGES": news.lines}
            if why := self._program.run(json_text(news.document), variables):
                self._tell(f"{why}, with {news.reading.tag}, trying again")
                return False
        try:
            self._writes.told(news)
        except OSError as error:  # to end now would tell this write again at each start
            self._tell(f"{error.filename}: {error.strerror}. After a restart, {news.reading.tag} is told again")
        return True


def tell_own_writes(
    nodes: Nodes,
    program: Program,
    path: Path,
    tell: Callable[[str], None],
    connected: Callable[[str], None],
    *,
    all_writes: bool,
) -> None:
    """Run the program for each write that clients make at this node, until a signal comes.

    Raises:
        UsageError: there are several nodes, or the file is of somebody else.
        ClientError: the node refuses.
    """
    if len(nodes.urls) > 1:
        raise UsageError("--own-writes is about one node, and these are several. Name that of this host with --url")
    teller, following = (
        WriteNotifier(program, OwnWrites(nodes, Cursor(path), tell), tell, all_writes=all_writes),
        StateFollower(),
    )
    lost = False
    with (
        suppress(EndedError),
        handling({**dict.fromkeys(stop_signals(), teller.end), signal.SIGALRM: teller.kill}),
    ):
        for event in hear(nodes, following, secrets.SystemRandom(), time.sleep):
            match event:
                case Disconnected():
                    if event.refusal:
                        raise event.refusal
                    if not lost:
                        tell(f"{event.url} is not heard, trying again and again: {event.reason}")
                    lost = True
                case Received():  # also a heartbeat: what has failed is tried again
                    if lost:
                        tell(f"{event.url} is heard")
                    lost = False
                    connected(event.url)
                    if following.reading is not None:
                        teller.go_on(following.reading)
