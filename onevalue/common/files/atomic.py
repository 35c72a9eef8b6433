"""Replace a file so that readers see the old content or the new, even after a power failure.

Write a temporary file, sync it, rename it, and sync the directory. That blocks, so a running node does it in a thread.
"""

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import BinaryIO

PRIVATE_MODE = 0o600
PRIVATE_DIRECTORY_MODE = 0o700
UMASK_MODE = 0o666  # leaves the permissions to the umask


def replace_file(path: Path, data: bytes, mode: int = PRIVATE_MODE) -> None:
    with replacing(path) as temporary, creating(temporary, mode) as file:
        file.write(data)


@contextmanager
def replacing(path: Path, temporary: Path | None = None, *, must_sync: bool = False) -> Iterator[Path]:
    """Yield a path at which to create a file, and then rename it to `path`. An error until then leaves the old file.

    Not every system can sync a directory, so a failure of that last step is raised only with `must_sync`.
    """
    temporary = temporary or fixed_temporary(path)
    try:
        temporary.unlink(missing_ok=True)  # left by a crash
        yield temporary
        temporary.replace(path)
    except BaseException:
        with suppress(OSError):  # report the first error, not this one
            temporary.unlink()
        raise
    if must_sync:
        sync_directory(path.parent)
    else:
        sync_name(path)


@contextmanager
def creating(path: Path, mode: int = PRIVATE_MODE) -> Iterator[BinaryIO]:
    """Yield a new file, and then sync it. Fail if the name exists, which may be a symlink of another user."""
    with open(path, "xb", opener=lambda _, flags: os.open(path, flags, mode)) as file:
        yield file
        file.flush()
        os.fsync(file.fileno())


def fixed_temporary(path: Path) -> Path:
    """Name the temporary file of a single writer. Repeated crashes leave at most one."""
    return path.with_name(f"{path.name}.new")


def unique_temporary(path: Path) -> Path:
    """Name a temporary file that concurrent writers do not share."""
    return path.with_name(f".{path.name}.{os.urandom(6).hex()}.tmp")


def make_directory(directory: Path, *, must_sync: bool = True) -> None:
    """Create a private directory and its missing parents, durably. `must_sync` is as in `replacing`."""
    new = [path for path in (directory, *directory.parents) if not path.exists()]
    directory.mkdir(mode=PRIVATE_DIRECTORY_MODE, parents=True, exist_ok=True)
    ignored = PermissionError if must_sync else OSError  # a writable directory may be unreadable
    for path in new:
        with suppress(ignored):
            sync_directory(path.parent)


def make_directory_like_parent(directory: Path) -> None:
    """Like `make_directory`, but whoever can write to a parent can also use a directory that root creates in it."""
    if not _is_root():
        make_directory(directory, must_sync=False)
        return
    for path in reversed((directory, *directory.parents)):
        if not path.exists():
            _make_for_parents_users(path)


def owner_after_making(directory: Path) -> int:
    """Return the user who owns a directory, or will own it after `make_directory_like_parent`."""
    nearest = next(path for path in (directory, *directory.parents) if path.exists())
    return nearest.stat().st_uid if nearest == directory or _is_root() else os.geteuid()


def _is_root() -> bool:
    return hasattr(os, "geteuid") and os.geteuid() == 0


def _make_for_parents_users(directory: Path) -> None:
    """Prepare it under a random name. Then neither a crash nor a swapped link can give a directory the wrong owner."""
    parent = directory.parent.stat()
    temporary = unique_temporary(directory)
    temporary.mkdir(PRIVATE_DIRECTORY_MODE)
    try:
        _admit_users_of(parent, temporary)
        temporary.rename(directory)
    except OSError:
        temporary.rmdir()
        if not directory.is_dir():  # or else another process was faster
            raise
    sync_name(directory)


def _admit_users_of(parent: os.stat_result, directory: Path) -> None:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    try:
        if parent.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
            os.fchmod(descriptor, stat.S_IMODE(parent.st_mode))
        if parent.st_uid or parent.st_mode & stat.S_IWGRP:
            os.fchown(descriptor, parent.st_uid, parent.st_gid)
    finally:
        os.close(descriptor)


def sync_name(path: Path) -> None:
    """Make a new or renamed entry of a directory durable, if the system can. A file's own sync does not promise it."""
    with suppress(OSError):
        sync_directory(path.parent)


def sync_directory(directory: Path) -> None:
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
