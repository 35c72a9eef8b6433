"""The file of `onevalue backup`, which `restore` and `audit` read. Every later release must open each version.

It consists of JSON lines: a node's export with the format's version, the audit entries, the audit's gaps, and the
SHA-256 of all those lines. The checksum ignores blank lines and line endings, so it survives a transfer as text.
"""

import json
import os
import re
from codecs import BOM_UTF8
from collections.abc import Callable, Iterable
from contextlib import suppress
from hashlib import sha256
from itertools import chain
from pathlib import Path
from tempfile import mkstemp

from onevalue.cli.subcommand import CommandError
from onevalue.client.responses import RESPONSE_SIZE_MAX, Document

VERSION = 1

LINE_SIZE_MAX = 4 * RESPONSE_SIZE_MAX
"""Each line comes from one response. The number of lines is unbounded, because they are streamed."""

_START = re.compile(rb'\{"onevalue_backup": ([0-9]{1,9}),')


def write_backup(path: Path, export: Document, records: Iterable[Document]) -> None:
    """Replace a backup atomically with a file of mode 0600. An error of `records` leaves the old one."""
    if path.exists() and not (path.is_file() and (not path.stat().st_size or _is_backup(path))):
        raise CommandError(f"{path} exists and is not a backup. Choose another name, or remove it")
    path = path.resolve()
    checksum = sha256()
    descriptor, temporary = mkstemp(prefix=f".{path.name}.", dir=path.parent)
    try:
        with open(descriptor, "wb") as file:  # noqa: PTH123  # not a path
            for record in chain([{"onevalue_backup": VERSION, **export}], records):
                line = json.dumps(record).encode()
                checksum.update(line)
                file.write(line + b"\n")
            file.write(_last_line(checksum.hexdigest()) + b"\n")
            file.flush()
            os.fsync(descriptor)
        Path(temporary).replace(path)
    finally:
        Path(temporary).unlink(missing_ok=True)
    with suppress(OSError):  # not every system can sync a directory
        directory = os.open(path.parent, os.O_RDONLY)
        os.fsync(directory)
        os.close(directory)


def read_backup(path: Path, receive: Callable[[bytes], object] = len) -> tuple[Document, list[Document]]:
    """Return the export and the gaps of an intact backup. `receive` gets each later line before that is verified."""
    with path.open("rb") as file:
        lines = filter(None, (line.strip() for line in iter(lambda: file.readline(LINE_SIZE_MAX), b"")))
        first = last = next(lines, b"").removeprefix(BOM_UTF8)
        if (start := _START.match(first)) is None:
            raise CommandError(f"{path} is not a file of `onevalue backup`, or was compressed or converted since")
        if int(start[1]) > VERSION:
            raise CommandError(f"{path} has format {int(start[1])}, which needs a newer release of OneValue")
        checksum = sha256(first)
        for line in lines:
            if line.startswith(b'{"sha256"') and line == _last_line(checksum.hexdigest()) and not any(lines):
                return json.loads(first), json.loads(last)["gaps"]
            checksum.update(line)
            last = line
            receive(line + b"\n")
    raise CommandError(f"{path} is truncated or was edited: its checksum is missing or wrong. Use another copy")


def _is_backup(path: Path) -> bool:
    with path.open("rb") as file:
        return _START.search(file.read(64)) is not None


def _last_line(checksum: str) -> bytes:
    return json.dumps({"sha256": checksum}).encode()
