"""Small disks: one that can fill up, one that the kernel remounts read-only, and one that loses power. All need root.

The second is an ext4 image that becomes read-only as a real disk does after an error, so writes to open files fail too.
`mount -o remount,ro` would not work, because the kernel refuses it while files are open for writing.
"""

import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.lab.errors import LabError
from tests.lab.namespaces import LOCAL, PATH

FULL_DISK_SIZE = "2m"
EXT4_SIZE = 16 * 1024 * 1024
_CORRECTED = 1
"""The exit status of `e2fsck` when it has corrected errors."""


def small_disk_skip_reason() -> str | None:
    if os.geteuid() != 0:
        return "mounting a small disk needs root"
    if not shutil.which("mount", path=PATH):
        return "the command mount is missing"
    return _reason(lambda directory: small_disk(directory / "disk"))


def failing_disk_skip_reason() -> str | None:
    reason = small_disk_skip_reason()
    if reason is None and not Path("/dev/loop-control").exists():
        reason = "there are no loop devices (/dev/loop-control)"
    missing = [each for each in ("mkfs.ext4", "e2fsck", "findmnt") if shutil.which(each, path=PATH) is None]
    if reason is None and missing:
        reason = f"the command {' and the command '.join(missing)} is missing (packages e2fsprogs, util-linux)"
    return reason or _reason(lambda directory: closing(FailingDisk(directory / "image", directory / "disk")))


def _reason(disk: Callable[[Path], AbstractContextManager[object]]) -> str | None:
    """Return why the disk cannot be mounted, or None. Some containers restrict root."""
    try:
        with TemporaryDirectory(prefix="onevalue-drill-") as directory, disk(Path(directory)):
            return None
    except LabError as error:
        return f"cannot mount a test disk here, even as root: {error}"


@contextmanager
def small_disk(directory: Path) -> Iterator[None]:
    """Mount a 2 MiB in-memory disk at the directory. It lasts until its writers have exited."""
    directory.mkdir()
    LOCAL.run("mount", "-t", "tmpfs", "-o", f"size={FULL_DISK_SIZE}", "tmpfs", str(directory))
    try:
        yield
    finally:
        _unmount(directory)


def fill(directory: Path) -> Path:
    """Fill the directory's disk completely, and return the filler file."""
    path = directory / "ballast"
    with path.open("wb", buffering=0) as ballast:
        for size in (65536, 512, 1):
            try:
                while True:
                    ballast.write(b"x" * size)
            except OSError:
                continue
    return path


class FailingDisk:
    """An ext4 image, mounted at `directory`.

    Args:
        image: the image file to create.
        directory: the mount point to create.
    """

    def __init__(self, image: Path, directory: Path) -> None:
        self._image = image
        self.directory = directory
        directory.mkdir()
        _create_ext4(image)
        self.mount()

    def mount(self) -> None:
        LOCAL.run("mount", "-o", "loop,errors=remount-ro", str(self._image), str(self.directory))
        found = subprocess.run(
            ["findmnt", "-no", "SOURCE", str(self.directory)], check=True, capture_output=True, text=True
        )
        self._trigger = Path("/sys/fs/ext4") / Path(found.stdout.strip()).name / "trigger_fs_error"
        if not self._trigger.exists():
            _unmount(self.directory)
            raise LabError(f"there is no {self._trigger}")

    def fail(self) -> None:
        """Inject a disk error, after which the kernel refuses writes."""
        try:
            self._trigger.write_text("1")
        except OSError as error:
            raise LabError(f"{self._trigger}: {error.strerror}") from None

    @contextmanager
    def hanging(self) -> Iterator[None]:
        """Block all writes. A process that waits for the disk cannot even be killed, so end this first."""
        assert self.directory.is_mount()
        LOCAL.run("fsfreeze", "--freeze", str(self.directory))
        try:
            yield
        finally:
            LOCAL.run("fsfreeze", "--unfreeze", str(self.directory))

    def repair(self) -> None:
        """Unmount, check, repair and remount the disk. It must not be in use."""
        LOCAL.run("umount", str(self.directory))
        LOCAL.run("e2fsck", "-fp", str(self._image), admitted=(0, _CORRECTED))
        self.mount()

    def close(self) -> None:
        if self.directory.is_mount():
            _unmount(self.directory)


class VolatileDisk:
    """An ext4 image, mounted at `directory`, that loses all unsynced data when its power is cut.

    That data is still in the page cache of the mounted file system, so a copy of the image lacks it.
    """

    def __init__(self, image: Path, directory: Path) -> None:
        self._image = image
        self.directory = directory
        directory.mkdir()
        _create_ext4(image)
        self._mount()

    def cut_power(self) -> None:
        """Mount what has reached the disk so far. Kill its writers first."""
        content = self._image.read_bytes()
        while (again := self._image.read_bytes()) != content:  # the kernel wrote meanwhile
            content = again
        self.close()
        self._image.unlink()  # the unmount flushes into the old file
        self._image.write_bytes(content)
        self._mount()

    def close(self) -> None:
        if self.directory.is_mount():
            _unmount(self.directory)

    def _mount(self) -> None:
        # By default, ext4 hides a missing fsync: it commits every 5 s, and flushes a file that replaces another.
        LOCAL.run("mount", "-o", "loop,commit=600,noauto_da_alloc", str(self._image), str(self.directory))


def _create_ext4(image: Path) -> None:
    with image.open("wb") as file:
        file.truncate(EXT4_SIZE)
    LOCAL.run("mkfs.ext4", "-q", "-F", str(image))


def _unmount(directory: Path) -> None:
    """Unmount lazily: processes that use the disk keep it until they exit."""
    LOCAL.run("umount", "--lazy", str(directory))
