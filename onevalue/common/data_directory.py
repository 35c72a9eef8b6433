"""Make the data folder, lock it for this process, and keep other users from writing there."""

import os
import stat
from contextlib import suppress
from pathlib import Path

from onevalue.common.errors import JournalError
from onevalue.common.logs import reason

LOCK_NAME = "lock"
FOLDER_MODE = 0o700
FILE_MODE = 0o600

OTHER_WRITERS = stat.S_IWGRP | stat.S_IWOTH
"""Permission bits that a data folder should not have: whoever may write there may replace the journal."""

USABLE = "Nothing was changed. Let the user that runs onevalue read and write it, and the disk have room"


def make_folder(folder: Path) -> None:
    """Make a folder, and those above it that are missing. A power cut takes none of them away.

    Raises:
        OSError: the folder cannot be made.
    """
    new = [each for each in (folder, *folder.parents) if not each.exists()]
    folder.mkdir(mode=FOLDER_MODE, parents=True, exist_ok=True)
    for each in new:
        with suppress(PermissionError):  # who may write in a folder may be unable to read it
            sync_folder(each.parent)


def sync_folder(folder: Path) -> None:
    """Wait until the names in a folder are on the disk. Raise OSError if that fails."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def lock_folder(folder: Path) -> int:
    """Lock a folder for this process, and make the folder if there is none.

    Return a file descriptor; to close it releases the lock. The lock belongs to the open file (flock), so it survives
    the fork by which twistd becomes a daemon.

    Raises:
        JournalError: the folder cannot be made or written, or another process has locked it.
    """
    import fcntl  # noqa: PLC0415  # Windows has none, and clients there read files of secrets

    try:
        make_folder(folder)
        lock = os.open(folder / LOCK_NAME, os.O_RDWR | os.O_CREAT, FILE_MODE)
    except OSError as error:
        raise JournalError(unusable(folder, error)) from error
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        os.close(lock)
        if isinstance(error, BlockingIOError):
            raise JournalError(
                f"{folder}: another onevalue runs there. Stop it, or give this one a --data-dir or --name of its own"
            ) from error
        raise JournalError(f"{folder / LOCK_NAME}: cannot be locked: {reason(error)}. {USABLE}") from error
    return lock


def left_beside(folder: Path, file: str) -> Path | None:
    """Return the folder beside this one where `file` is newest; None if there is none, or its node runs."""
    with suppress(OSError, JournalError):
        found = [each for each in folder.parent.glob(f"*/{file}") if each.parent != folder]
        if found:
            last = max(found, key=lambda each: each.stat().st_mtime).parent
            os.close(lock_folder(last))
            return last
    return None


def close_to_writers(folder: Path) -> str | None:
    """Take from all but the owner the right to write in a folder; return a warning if that cannot be done.

    A folder of another user stays as it is. So does a shared one (sticky, as /tmp): others need to write there.
    """
    try:
        status = folder.stat()
        if not status.st_mode & OTHER_WRITERS:
            return None
        if status.st_uid == os.geteuid() and not status.st_mode & stat.S_ISVTX:
            folder.chmod(stat.S_IMODE(status.st_mode) & ~OTHER_WRITERS)
            return None
        why = "the folder is shared" if status.st_mode & stat.S_ISVTX else f"it belongs to user {status.st_uid}"
    except OSError as error:
        why = reason(error)
    return f"{folder}: others may write in the data folder, and replace the value ({why}). Give onevalue its own folder"


def unusable(folder: Path, error: OSError) -> str:
    """Return an error text for a data folder that cannot be used."""
    return f"{folder}: the data folder cannot be used: {reason(error)}. {USABLE}"
