"""The file of `onevalue backup`, which `restore` and `audit` read. Every later release must open each version.

It consists of JSON lines: a node's export with the format's version, the audit entries, the audit's gaps, and the
SHA-256 of all those lines. The checksum ignores blank lines and line endings, so it survives a transfer as text.
"""

import json
import re
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from hashlib import sha256
from io import BufferedReader, TextIOWrapper
from itertools import chain
from pathlib import Path

from onevalue.cli.inputs.sources import STANDARD_INPUT
from onevalue.cli.subcommand import CommandError, UsageError
from onevalue.client.responses import RESPONSE_SIZE_MAX, Document
from onevalue.common.files.atomic import creating, replacing, unique_temporary

VERSION = 1

LINE_SIZE_MAX = 4 * RESPONSE_SIZE_MAX
"""Each line comes from one response. The number of lines is unbounded, because they are streamed."""

_EXPORT_FIELDS: dict[str, tuple[type, ...]] = {
    "cluster_name": (str,),
    "time": (int, float),
    "state": (dict,),
    "deadlines": (dict,),
    "tokens": (dict,),
}
_START = re.compile(rb'\{"onevalue_backup": ([0-9]{1,9}),')


def backup_lines(export: Document, records: Iterable[Document]) -> Iterator[str]:
    """Yield the lines of a backup, which are ASCII."""
    checksum = sha256()
    for record in chain([{"onevalue_backup": VERSION, **export}], records):
        line = json.dumps(record)
        checksum.update(line.encode())
        yield f"{line}\n"
    yield f"{_last_line(checksum.hexdigest()).decode()}\n"


def write_backup(path: Path, export: Document, records: Iterable[Document]) -> None:
    """Replace a backup atomically with a file of mode 0600. An error of `records` leaves the old one."""
    if path.exists() and not (path.is_file() and (not path.stat().st_size or _is_backup(path))):
        raise CommandError(f"{path} exists and is not a backup. Choose another name, or remove it")
    path = path.resolve()
    with replacing(path, unique_temporary(path)) as temporary, creating(temporary) as file:
        file.writelines(line.encode("ascii") for line in backup_lines(export, records))


def read_backup(path: Path, receive: Callable[[bytes], object] = len) -> tuple[Document, list[Document]]:
    """Return the export and the gaps of an intact backup. `receive` gets each later line before that is verified."""
    with _opened(path) as file:
        lines = _lines_of(file)
        first = last = _first_line(path, lines)
        checksum = sha256(first)
        for line in lines:
            if line.startswith(b'{"sha256"') and line == _last_line(checksum.hexdigest()) and not any(lines):
                with reporting_malformed(path):
                    return _export_in(first), list(json.loads(last)["gaps"])
            checksum.update(line)
            last = line
            receive(line + b"\n")
    why = "is truncated or was edited: its checksum is missing or wrong"
    raise CommandError(f"{_name_of(path)} {why}. Use another copy")


def _opened(path: Path) -> BufferedReader:
    if path != Path(STANDARD_INPUT):
        return path.open("rb")
    if sys.stdin.isatty():
        raise UsageError("a backup is not read from a terminal. Specify a file, or pipe it into the command")
    return open(sys.stdin.fileno(), "rb", closefd=False)  # the caller closes it


def _name_of(path: Path) -> str:
    return "standard input" if path == Path(STANDARD_INPUT) else str(path)


def earlier_export(path: Path) -> Document | None:
    """Return the export of the backup at this path, unverified; None if there is none, or nothing of it is readable."""
    if not (path.is_file() and _is_backup(path)):
        return None
    with path.open("rb") as file:
        first = _first_line(path, _lines_of(file))
    with suppress(CommandError), reporting_malformed(path):
        return _export_in(first)
    return None


@contextmanager
def reporting_malformed(path: Path) -> Iterator[None]:
    """Raise CommandError if a record lacks a field, or has a wrong type. A checksum does not show who made a file."""
    try:
        yield
    except (ValueError, LookupError, TypeError, AttributeError, OverflowError, RecursionError) as error:
        why = f"the field {error} is missing" if isinstance(error, KeyError) else "a record is malformed"
        raise CommandError(f"{_name_of(path)} was not written by `onevalue backup`: {why}. Use another copy") from None


def _lines_of(file: BufferedReader) -> Iterator[bytes]:
    """Return the lines that are not blank. In PowerShell 5, `onevalue backup - > FILE` writes UTF-16."""
    text = TextIOWrapper(file, json.detect_encoding(file.peek()), "replace")
    lines = iter(lambda: text.readline(LINE_SIZE_MAX), "")
    return filter(None, (line.strip().encode() for line in lines))


def _first_line(path: Path, lines: Iterator[bytes]) -> bytes:
    first = next(lines, b"")
    start = _START.match(first)
    if start is None:
        raise CommandError(f"{_name_of(path)} is not a file of `onevalue backup`, or was compressed or converted since")
    if int(start[1]) > VERSION:
        raise CommandError(f"{_name_of(path)} has format {int(start[1])}, which needs a newer release of OneValue")
    return first


def _export_in(line: bytes) -> Document:
    export: Document = json.loads(line)
    for name, kind in _EXPORT_FIELDS.items():
        if not isinstance(export[name], kind):
            raise TypeError(name)
    json.dumps({"state": export})  # nesting that can just be parsed may be too deep to be sent
    return export


def _is_backup(path: Path) -> bool:
    with path.open("rb") as file:
        return _START.search(file.read(64)) is not None


def _last_line(checksum: str) -> bytes:
    return json.dumps({"sha256": checksum}).encode()
