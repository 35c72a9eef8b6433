"""`--value-dir`: keep the members of the value as files, laid out as Kubernetes mounts a ConfigMap.

    percent -> ..data/percent
    ..data -> ..2026_12_17_06_00_00.123456789

A change makes a new dated folder, and moves the link `..data` to it in one rename. So a reader sees the old files or
the new ones, and whatever reloads a mounted ConfigMap reloads from here. New members get their links after that, so
that no link leads to nothing.
"""

import errno
import os
import re
import shutil
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from onevalue.common.data_directory import sync_directory
from onevalue.document.values import bare_text
from onevalue.features.files.value_file import (
    InTheWayError,
    Mark,
    UnfitStateError,
    ValueFile,
    mark_of,
    status_of,
    write_synced,
)
from onevalue.store.state import State

DATA = "..data"
FOLDER_MODE = 0o755

LEFT_OUT_SHOWN_MAX = 10
"""Members without a file that /v1/status names."""

_NAME = re.compile(r"(?!\.\.|\.\Z)[-._a-zA-Z0-9]{1,253}")  # the keys of a ConfigMap
_DATED = re.compile(r"\.\.\d{4}(_\d\d){5}\.\d{9}")


class ValueDir(ValueFile):
    """Writes the members of the value into the folder at `path` whenever they change."""

    name = "value folder"

    def write(self, state: State) -> None:
        """See ValueFile."""
        replace_files(self._path, files_of(state))

    def shows(self, state: State) -> bool:
        """See ValueFile."""
        return shows_files(self._path, files_of(state))

    def mark(self) -> Mark | None:
        """See ValueFile. The links of the members are in the folder, and their files, which may change, in `..data`."""
        data = self._path / DATA
        try:
            with os.scandir(data) as found:
                files = sorted((each.name, mark_of(each.stat())) for each in found)
            return mark_of(self._path.stat()), mark_of(data.stat()), *files
        except FileNotFoundError:
            return None

    def is_there(self) -> bool:
        """See ValueFile."""
        return os.path.lexists(self._path / DATA)

    def status(self) -> Mapping[str, object]:
        """Return the same as ValueFile, and the members whose names are no names of files."""
        value = None if self._written is None else self._written.value
        left_out = [name for name in value if not _NAME.fullmatch(name)] if isinstance(value, dict) else []
        return {**super().status(), "left_out": left_out[:LEFT_OUT_SHOWN_MAX]}


def files_of(state: State) -> dict[str, bytes]:
    """Return the content of each file by its name.

    Raises:
        UnfitStateError: somebody has written a value that is no object.
    """
    if isinstance(state.value, dict):
        return {name: bare_text(member) for name, member in state.value.items() if _NAME.fullmatch(name)}
    if state.generation == 0:  # nobody has written yet: programs find a folder that they can watch
        return {}
    raise UnfitStateError("the value is no object, so it has no members")


def replace_files(folder: Path, files: Mapping[str, bytes]) -> None:
    """Replace all files at once. Leave `..data` as it is if they are the same, so that nobody reloads for nothing.

    What a crash has left is removed by the next call.

    Raises:
        OSError: the system refused, or a name is taken by a file that is not of this function. Before `..data` moves,
            all files are as they were.
    """
    if not folder.is_dir():
        folder.mkdir()
        folder.chmod(FOLDER_MODE)  # whatever the umask says
    missing = _missing_links(folder, files)
    present = _files_in(folder / DATA)
    if present != files:
        _move_data(folder, _make_dated(folder, files, present or {}))
    for name in missing:
        (folder / name).symlink_to(f"{DATA}/{name}")
    _remove_old(folder, files)


def shows_files(folder: Path, files: Mapping[str, bytes]) -> bool:
    """Return whether `replace_files` would change nothing. Raise as it does."""
    is_whole = _files_in(folder / DATA) == files and not _missing_links(folder, files)
    return is_whole and not any(_old_in(folder, files))


def _files_in(folder: Path) -> Mapping[str, bytes] | None:
    with suppress(OSError):
        return {each.name: each.read_bytes() for each in folder.iterdir()}
    return None


def _missing_links(folder: Path, files: Mapping[str, bytes]) -> list[str]:
    missing = [name for name in files if not _is_link(folder / name)]
    for name in missing:
        if os.path.lexists(folder / name):
            raise InTheWayError(errno.EEXIST, f"{name} is there, and not of this node. Move it away")
    return missing


def _is_link(path: Path) -> bool:
    return path.is_symlink() and path.readlink() == Path(DATA, path.name)


def _make_dated(folder: Path, files: Mapping[str, bytes], present: Mapping[str, bytes]) -> str:
    """Write the files into a new folder, wait until they are on the disk, and return its name.

    A file that is `present` with the same content is on the disk already. It gets a second name, as each new file costs
    a sync. A file with other content is open to those to whom the one before is.
    """
    seconds, nanoseconds = divmod(time.time_ns(), 10**9)
    dated = folder / f"{time.strftime('..%Y_%m_%d_%H_%M_%S', time.gmtime(seconds))}.{nanoseconds:09}"
    dated.mkdir()
    dated.chmod(FOLDER_MODE)
    for name, content in files.items():
        if present.get(name) == content:
            (dated / name).hardlink_to(folder / DATA / name)
        else:
            write_synced(dated / name, content, status_of(folder / DATA / name))
    sync_directory(dated)
    return dated.name


def _move_data(folder: Path, dated: str) -> None:
    new = folder / f"{DATA}_tmp"
    new.unlink(missing_ok=True)
    new.symlink_to(dated)
    new.replace(folder / DATA)


def _remove_old(folder: Path, files: Mapping[str, bytes]) -> None:
    for path in list(_old_in(folder, files)):
        if path.is_symlink():
            path.unlink()
        else:
            shutil.rmtree(path)


def _old_in(folder: Path, files: Mapping[str, bytes]) -> Iterator[Path]:
    """Yield the links of former members, and dated folders that are not the present one."""
    present = (folder / DATA).readlink().name
    for path in folder.iterdir():
        if (path.name not in files and _is_link(path)) or (path.name != present and _DATED.fullmatch(path.name)):
            yield path
