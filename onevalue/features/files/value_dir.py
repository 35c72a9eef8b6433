"""`--value-dir`: mirror the value's top-level keys as files, in the layout of a mounted Kubernetes ConfigMap.

    percent -> ..data/percent
    ..data -> ..2026_12_17_06_00_00.123456789

Each change creates a new timestamped directory and atomically repoints the `..data` symlink. Readers see either the old
files or the new ones, and tools that reload a ConfigMap work unchanged. Links for new keys are created afterwards, so
they never dangle.

For a consistent snapshot, a reader opens the files below `..data`, and starts over if a file vanishes.
"""

import errno
import os
import re
import shutil
import stat
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from onevalue.common.files.atomic import sync_directory, sync_name
from onevalue.document.sharing import Incremental
from onevalue.document.values import Value, bare_text
from onevalue.node.value_file import (
    Fingerprint,
    InTheWayError,
    UnfitStateError,
    ValueFile,
    fingerprint_of,
    is_private,
    status_of,
    write_synced,
)
from onevalue.store.state import State

DATA = "..data"
DIRECTORY_MODE = 0o755  # before the umask

LEFT_OUT_SHOWN_MAX = 10  # maximum number of skipped keys that /v1/status lists
_NAME = re.compile(r"(?!\.\.|\.\Z)[-._a-zA-Z0-9]{1,253}")  # a valid ConfigMap key
_DATED = re.compile(r"\.\.\d{4}(_\d\d){5}\.\d{9}")


class ValueDir(ValueFile):
    """Keeps one file per top-level key in the directory at `path`."""

    name = "value directory"

    def write(self, state: State) -> None:
        replace_files(self._path, files_of(state))

    def is_current(self, state: State) -> bool:
        return files_are_current(self._path, files_of(state))

    def fingerprint(self) -> Fingerprint | None:
        """Return metadata for detecting modifications to the directory, its links, `..data`, or any file in it."""
        data = self._path / DATA
        try:
            with os.scandir(data) as found:
                files = sorted((entry.name, fingerprint_of(entry.stat())) for entry in found)
            return fingerprint_of(self._path.stat()), fingerprint_of(data.stat()), *files
        except FileNotFoundError:
            return None

    def exists(self) -> bool:
        return os.path.lexists(self._path / DATA)

    def private_path(self) -> Path | None:
        data = self._path / DATA
        paths = [self._path, data]
        with suppress(FileNotFoundError):
            paths += data.iterdir()
        return next(filter(is_private, paths), None)

    def status(self) -> Mapping[str, object]:
        """Extend ValueFile's status with the keys that are not valid file names."""
        value = None if self._written is None else self._written.value
        left_out = [name for name in value if not _NAME.fullmatch(name)] if isinstance(value, dict) else []
        return {**super().status(), "left_out": left_out[:LEFT_OUT_SHOWN_MAX]}


class _Files(NamedTuple):
    fields: Mapping[str, Value]
    contents: Mapping[str, bytes]


def _serialized(value: Value, before: _Files | None) -> _Files:
    """Serialize the keys that `before` does not share."""
    fields = value if isinstance(value, dict) else {}
    contents = {}
    for name, field in fields.items():
        if before is not None and name in before.contents and before.fields[name] is field:
            contents[name] = before.contents[name]
        elif _NAME.fullmatch(name):
            contents[name] = bare_text(field)
    return _Files(fields, contents)


_recent_files = Incremental(_serialized, kept=1)


def files_of(state: State) -> Mapping[str, bytes]:
    """Return the content of each file, by name.

    Raises:
        UnfitStateError: the value is not an object. The initial value, before any write, is exempt.
    """
    if isinstance(state.value, dict):
        return _recent_files(state.value).contents
    if state.generation == 0:  # never written: give programs an empty directory to watch
        return {}
    raise UnfitStateError("the document is not an object, so it has no keys")


def replace_files(directory: Path, files: Mapping[str, bytes]) -> None:
    """Replace all files atomically. If they are unchanged, leave `..data` alone to avoid needless reloads.

    Leftovers from a crash are removed by the next call.

    Raises:
        OSError: an operation failed, or a name is taken by an unrelated file. No file changes until `..data` is
            repointed.
    """
    if not directory.is_dir():
        directory.mkdir(DIRECTORY_MODE)
        sync_name(directory)
    missing = _missing_links(directory, files)
    present = _files_in(directory / DATA)
    if present != files:
        _move_data(directory, _make_dated(directory, files, present or {}))
    for name in missing:
        (directory / name).symlink_to(f"{DATA}/{name}")
    if missing or present != files:
        sync_name(directory / DATA)  # before the old version is removed
    _remove_old(directory, files)


def files_are_current(directory: Path, files: Mapping[str, bytes]) -> bool:
    """Return whether `replace_files` would change nothing. Raise the same errors as that function."""
    is_whole = _files_in(directory / DATA) == files and not _missing_links(directory, files)
    return is_whole and not any(_old_in(directory, files))


def _files_in(directory: Path) -> Mapping[str, bytes] | None:
    with suppress(OSError):
        return {path.name: path.read_bytes() for path in directory.iterdir()}
    return None


def _missing_links(directory: Path, files: Mapping[str, bytes]) -> list[str]:
    missing = [name for name in files if not _is_link(directory / name)]
    for name in missing:
        if os.path.lexists(directory / name):
            raise InTheWayError(errno.EEXIST, f"{name} exists and was not created by this node. Move it away")
    return missing


def _is_link(path: Path) -> bool:
    return path.is_symlink() and path.readlink() == Path(DATA, path.name)


def _make_dated(directory: Path, files: Mapping[str, bytes], present: Mapping[str, bytes]) -> str:
    """Write and sync the files in a new timestamped directory, and return its name.

    Unchanged files are hard-linked, because each new file costs an fsync. The directory and changed files keep their
    permissions.
    """
    seconds, nanoseconds = divmod(time.time_ns(), 10**9)
    dated = directory / f"{time.strftime('..%Y_%m_%d_%H_%M_%S', time.gmtime(seconds))}.{nanoseconds:09}"
    dated.mkdir(DIRECTORY_MODE)
    if (old := status_of(directory / DATA)) is not None:
        dated.chmod(stat.S_IMODE(old.st_mode))
    for name, content in files.items():
        if present.get(name) == content:
            (dated / name).hardlink_to(directory / DATA / name)
        else:
            write_synced(dated / name, content, status_of(directory / DATA / name))
    sync_directory(dated)
    return dated.name


def _move_data(directory: Path, dated: str) -> None:
    # Not `replacing`: its sync would delay the links of new keys, while readers already reload.
    new = directory / f"{DATA}_tmp"
    new.unlink(missing_ok=True)
    new.symlink_to(dated)
    new.replace(directory / DATA)


def _remove_old(directory: Path, files: Mapping[str, bytes]) -> None:
    for path in list(_old_in(directory, files)):
        if path.is_symlink():
            path.unlink()
        else:
            shutil.rmtree(path)


def _old_in(directory: Path, files: Mapping[str, bytes]) -> Iterator[Path]:
    """Yield the entries to delete: links of removed keys, and all timestamped directories but the current one."""
    present = (directory / DATA).readlink().name
    for path in directory.iterdir():
        is_removed_key = path.name not in files and _is_link(path)
        is_old_version = path.name != present and _DATED.fullmatch(path.name)
        if is_removed_key or is_old_version:
            yield path
