"""Follow a file, and make each of its saves the node's state.

The file is polled by name, because editors replace it. Its content counts once two polls in a row have seen it, so
programs never get half of a save.
"""

from pathlib import Path

from twisted.logger import Logger

from onevalue.common.errors import ConfigError, InputError
from onevalue.common.monitoring.log_text import reason
from onevalue.common.monitoring.problems import NAMED_MAX, Problem
from onevalue.common.scheduling.repeating_service import RepeatingService
from onevalue.common.text.wording import first_few
from onevalue.common.types import Generation
from onevalue.document.paths import ABSENT, path_text, with_keys
from onevalue.document.values import Value, is_same
from onevalue.flags.imports.flag_files import parse_flag_file
from onevalue.flags.lint.checks import flag_findings
from onevalue.flags.review.affected_keys import flags_below
from onevalue.flags.review.findings import first_warnings
from onevalue.flags.shapes import AUDIENCE, SCHEDULE
from onevalue.node.assembly import Parts
from onevalue.store.crdt.local_writes import apply_write
from onevalue.store.state import State
from onevalue.store.store import Source

POLL_INTERVAL_S = 0.1

type _Content = bytes | str  # or why the file cannot be read


class FileSource(RepeatingService):
    """Raises ConfigError if the file is unusable at the start."""

    name = "file source"
    _log = Logger(namespace="onevalue")

    def __init__(self, path: Path, parts: Parts) -> None:
        super().__init__(parts.clock, POLL_INTERVAL_S)
        self._path = path
        self._parts = parts
        self._problem = ""
        self._note = ""
        self._polled = self._read()
        self._loaded = self._polled
        self._warnings: list[str] = []
        try:
            self._first = self._parse(self._loaded)
        except InputError as error:
            raise ConfigError(f"--from: {error}") from None

    def startService(self) -> None:
        """This precedes the servers, so no program sees the node without the file's flags."""
        super().startService()
        self._log.info("serving {path}, and following its changes. This node refuses writes", path=self._path)
        self._serve(self._first)

    def _tick(self) -> None:
        earlier = self._polled
        self._polled = self._read()
        if self._polled != earlier or self._polled == self._loaded:
            return
        self._loaded = self._polled
        try:
            document = self._parse(self._loaded)
        except InputError as error:
            self._problem = f"keeping the last flags: {error}"
            self._log.warn("{problem}", problem=self._problem)
            return
        if self._problem:
            self._log.info("{path} is valid again", path=self._path)
        self._problem = ""
        self._serve(document)

    def _read(self) -> _Content:
        try:
            return self._path.read_bytes()
        except OSError as error:
            return f"cannot read {self._path}: {reason(error)}"

    def _parse(self, content: _Content) -> dict[str, Value]:
        if isinstance(content, str):
            raise InputError(content)
        self._warnings = []
        stored = self._parts.store.current.value
        return parse_flag_file(content, str(self._path), self._warnings.append, stored)

    def _serve(self, document: dict[str, Value]) -> None:
        store = self._parts.store
        old = store.current
        new = self._without_schedules(document)
        for warning in (*self._warnings, *first_warnings(flag_findings(new, before=old.value))):
            self._log.warn("{warning}", warning=warning)
        if is_same(new, old.value) and not old.is_placeholder:
            return
        draft = State(Generation(old.generation + 1), new)
        draft = draft.changed(origin=self._parts.name, time=self._parts.wall_clock(), author=self._path.name)
        state = apply_write(old, draft, store.writer)
        self._parts.journal.learn(state, Source.SET)
        store.merge(state, Source.SET)

    def _without_schedules(self, document: dict[str, Value]) -> Value:
        """The node could not carry out a step, since only the file changes its flags."""
        scheduled = [path for path, flag in flags_below(document, (), AUDIENCE).items() if SCHEDULE in flag]
        note = ""
        if scheduled:
            note = f"schedules in a file do not run: {first_few([*map(path_text, scheduled)], NAMED_MAX)}"
            if note != self._note:
                self._log.info("{note}", note=note)
        self._note = note
        return with_keys(document, [((*path, SCHEDULE), ABSENT) for path in scheduled])

    def problems(self) -> list[Problem]:
        return [Problem(self._problem, "correct the file", here=True)] if self._problem else []

    def notes(self) -> list[Problem]:
        return [Problem(self._note, here=True)] if self._note else []
