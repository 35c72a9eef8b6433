"""Create the data directory, lock it for this process, and keep other users from writing to it."""

import os
import stat
from contextlib import suppress
from pathlib import Path

from onevalue.common.atomic_files import sync_directory
from onevalue.common.errors import JournalError
from onevalue.common.logs import reason

LOCK_NAME = "lock"
DIRECTORY_MODE = 0o700
FILE_MODE = 0o600

OTHER_WRITERS = stat.S_IWGRP | stat.S_IWOTH  # permission bits that would let other users replace the journal
USABLE = "Nothing was changed. Check its permissions for the user running onevalue, and the free disk space"


def make_directory(directory: Path) -> None:
    """Create a directory and its missing parents, durably. Raise OSError if that fails."""
    new = [path for path in (directory, *directory.parents) if not path.exists()]
    directory.mkdir(mode=DIRECTORY_MODE, parents=True, exist_ok=True)
    for path in new:
        with suppress(PermissionError):  # a writable directory may be unreadable
            sync_directory(path.parent)


def lock_directory(directory: Path) -> int:
    """Lock a directory for this process, creating it if needed, and return the descriptor that holds the lock.

    The lock is a flock, so it survives the fork with which twistd daemonizes. Closing the descriptor releases it.

    Raises:
        JournalError: the directory cannot be created or written, or another process has locked it.
    """
    import fcntl  # noqa: PLC0415  # missing on Windows, where the clients import this module

    try:
        make_directory(directory)
        lock = os.open(directory / LOCK_NAME, os.O_RDWR | os.O_CREAT, FILE_MODE)
    except OSError as error:
        raise JournalError(unusable(directory, error)) from error
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        os.close(lock)
        if isinstance(error, BlockingIOError):
            raise JournalError(
                f"{directory}: in use by another onevalue process. Stop it, or use another --data-dir or --name"
            ) from error
        raise JournalError(f"{directory / LOCK_NAME}: cannot be locked: {reason(error)}. {USABLE}") from error
    return lock


def newest_sibling_with(directory: Path, file: str) -> Path | None:
    """Return the sibling directory with the newest copy of `file`; None if none exists or a node has locked it."""
    with suppress(OSError, JournalError):
        found = [path for path in directory.parent.glob(f"*/{file}") if path.parent != directory]
        if found:
            last = max(found, key=lambda path: path.stat().st_mtime).parent
            os.close(lock_directory(last))
            return last
    return None


def restrict_writes(directory: Path) -> str | None:
    """Remove group and world write permission from a directory. Return a warning if that is not possible.

    Another user's directory is left alone, and so is a shared (sticky) one such as /tmp.
    """
    try:
        status = directory.stat()
        if not status.st_mode & OTHER_WRITERS:
            return None
        if status.st_uid == os.geteuid() and not status.st_mode & stat.S_ISVTX:
            directory.chmod(stat.S_IMODE(status.st_mode) & ~OTHER_WRITERS)
            return None
        why = "it is shared" if status.st_mode & stat.S_ISVTX else f"it belongs to user {status.st_uid}"
    except OSError as error:
        why = reason(error)
    return f"{directory}: other users can write to the data directory and replace the value ({why}). Use a private one"


def unusable(directory: Path, error: OSError) -> str:
    return f"{directory}: cannot use the data directory: {reason(error)}. {USABLE}"
