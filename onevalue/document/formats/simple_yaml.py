"""Produce ruamel.yaml's events for the YAML that most files use, many times faster than the library.

That YAML has one entry per line: `key:`, `key: VALUE`, `- VALUE` or `- key: VALUE`. A value is a scalar without
escapes, or a flow collection that ends on its line. Anything else, valid or not, raises NotSimpleError, and the caller
starts again with the library. So this module never decides what is an error, nor what a scalar means.
"""

import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from ruamel.yaml import events

LINE_LENGTH_MAX = 256 * 1024  # all events of a line are held at once
FLOW_DEPTH_MAX = 8
_KEY_LENGTH_MAX = 1000  # YAML allows 1024 characters for a key without `?`

_UNUSUAL_CHARACTER = re.compile("[^\n -~\xa0-\u2027\u202a-\ud7ff\ue000-\ufefe\uff00-\ufffd\U00010000-\U0010ffff]")
_QUOTED = r""" "[^"\\]*+" | '[^']*+' """
_PLAIN_START = r"(?=[$<]|[-+./]?\w)"
_BLOCK_WORD = r"(?:[^ :]++|:(?=[^ ]))++"
_FLOW_WORD = r"[^ :#?,\[\]{}]++"
_BLOCK_SCALAR = rf"{_QUOTED} | {_PLAIN_START} {_BLOCK_WORD} (?:[ ]++ (?!\#) {_BLOCK_WORD})*+"
_FLOW_SCALAR = re.compile(rf"{_QUOTED} | {_PLAIN_START} {_FLOW_WORD} (?:[ ]++ {_FLOW_WORD})*+", re.VERBOSE)
_ENTRY = re.compile(
    rf"[ ]*+ (?P<dash>-[ ]++)? (?:(?P<key>{_BLOCK_SCALAR}) : (?:[ ]++|\Z))? (?P<scalar>{_BLOCK_SCALAR})?", re.VERBOSE
)
_BLANK = re.compile(" *+(?:(?<![^ ])#.*)?")  # a comment begins a line, or follows a space
_LINE = re.compile(".+")


class NotSimpleError(Exception):
    """The text needs the library's parser."""


class _Mark(NamedTuple):
    index: int  # type: ignore[assignment]  # the library's name for a position


class _Block(NamedTuple):
    column: int
    is_list: bool


def simple_events(text: str) -> Iterator[Any]:
    """Yield the events of a document, or raise NotSimpleError at any point."""
    if _UNUSUAL_CHARACTER.search(text):
        raise NotSimpleError
    parser = _Parser()
    for line in _LINE.finditer(text):
        if _BLANK.fullmatch(line[0]):
            continue
        # A line may continue the scalar of the one before, so events wait until the next line is known to be an entry.
        earlier = parser.take_events()
        parser.read_line(line[0], line.start())
        yield from earlier
    parser.finish()
    yield from parser.take_events()


class _Parser:
    def __init__(self) -> None:
        self._events: list[Any] = []
        self._blocks: list[_Block] = []
        self._awaits_value = True
        self._has_marker = False
        self._line = ""
        self._offset = 0

    def take_events(self) -> list[Any]:
        taken = self._events
        self._events = []
        return taken

    def read_line(self, line: str, offset: int) -> None:
        self._line = line
        self._offset = offset
        if line == "---" and not self._blocks and not self._has_marker:
            self._has_marker = True
            return
        entry = _ENTRY.match(line)
        if entry is None or len(line) > LINE_LENGTH_MAX or not (entry["dash"] or entry["key"]):
            raise NotSimpleError
        if entry["dash"]:
            self._enter(_Block(entry.start("dash"), is_list=True))
        if entry["key"]:
            self._enter(_Block(entry.start("key"), is_list=False))
            self._add_key(entry["key"], entry.start("key"))
        end = entry.end()
        if entry["scalar"]:
            self._add_scalar(entry["scalar"], entry.start("scalar"))
            self._awaits_value = False
        elif line.startswith(("[", "{"), end):
            end = self._read_flow(end, FLOW_DEPTH_MAX)
            self._awaits_value = False
        elif not entry["key"]:
            raise NotSimpleError
        if not _BLANK.fullmatch(line, end):
            raise NotSimpleError

    def finish(self) -> None:
        if not self._blocks:
            raise NotSimpleError
        if self._awaits_value:
            self._add_scalar("", 0)
        self._events += [events.CollectionEndEvent() for _ in self._blocks]
        self._events += [events.DocumentEndEvent(), events.StreamEndEvent()]

    def _enter(self, block: _Block) -> None:
        """Begin an entry of a block. Open that block, or close those inside it."""
        blocks = self._blocks
        if not blocks:
            self._events += [events.StreamStartEvent(), events.DocumentStartEvent()]
        # A list may have the column of its key, and so counts as further indented than a mapping in that column.
        if self._awaits_value and (not blocks or block > blocks[-1]):
            blocks.append(block)
            self._add_start(block.column, is_list=block.is_list)
            return
        if self._awaits_value:
            self._add_scalar("", block.column)
        while blocks and blocks[-1] > block:
            blocks.pop()
            self._events.append(events.CollectionEndEvent())
        if not blocks or blocks[-1] != block:
            raise NotSimpleError
        self._awaits_value = True

    def _read_flow(self, column: int, depth_max: int) -> int:
        """Read a value inside brackets, or one that begins with them. Return the column after it."""
        line = self._line
        if scalar := _FLOW_SCALAR.match(line, column):
            self._add_scalar(scalar[0], column)
            return scalar.end()
        if not depth_max or not line.startswith(("[", "{"), column):
            raise NotSimpleError
        is_list = line[column] == "["
        closer = "]" if is_list else "}"
        self._add_start(column, is_list=is_list)
        column = self._after_spaces(column + 1)
        while not line.startswith(closer, column):
            if not is_list:
                column = self._read_flow_key(column)
            column = self._after_spaces(self._read_flow(column, depth_max - 1))
            if line.startswith(",", column):
                column = self._after_spaces(column + 1)
            elif not line.startswith(closer, column):
                raise NotSimpleError
        self._events.append(events.CollectionEndEvent())
        return column + 1

    def _read_flow_key(self, column: int) -> int:
        key = _FLOW_SCALAR.match(self._line, column)
        if key is None or not self._line.startswith(": ", key.end()):
            raise NotSimpleError
        self._add_key(key[0], column)
        return self._after_spaces(key.end() + 1)

    def _after_spaces(self, column: int) -> int:
        while self._line.startswith(" ", column):
            column += 1
        return column

    def _add_start(self, column: int, *, is_list: bool) -> None:
        kind = events.SequenceStartEvent if is_list else events.MappingStartEvent
        self._events.append(kind(None, None, None, _Mark(self._offset + column)))

    def _add_key(self, written: str, column: int) -> None:
        if len(written) > _KEY_LENGTH_MAX:
            raise NotSimpleError
        self._add_scalar(written, column)

    def _add_scalar(self, written: str, column: int) -> None:
        style = None
        if written.startswith(("'", '"')):
            style = written[0]
            written = written[1:-1]
        self._events.append(events.ScalarEvent(None, None, None, written, _Mark(self._offset + column), None, style))
