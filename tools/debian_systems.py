"""Minimal Debian systems for `make packages`. Each is bootstrapped once, and then kept in a cache."""

import os
import shutil
import sys
from dataclasses import dataclass
from pathlib import Path

from tools.commands import output

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "onevalue-packages"
"""Shared by all clones. Delete it to test with Debian's latest updates."""


@dataclass(frozen=True, slots=True)
class System:
    """A release of Debian."""

    codename: str

    def root_with(self, *packages: str) -> Path:
        """Return a root file system with these packages. Copy it before you change it."""
        root = CACHE / "_".join([self.codename, *packages])
        if not root.exists():
            partial = root.with_suffix(".partial")
            shutil.rmtree(partial, ignore_errors=True)
            partial.mkdir(parents=True)
            output("debootstrap", "--variant=minbase", f"--include={','.join(packages)}", self.codename, partial)
            partial.rename(root)
        return root


def install_previous_python(root: Path) -> None:
    """Copy our Python to the same path, where the previous release's package needs it.

    It may need no library that a minimal Debian lacks.
    """
    prefix = Path(sys.executable).resolve().parents[1]
    shutil.copytree(prefix, root / prefix.relative_to("/"), symlinks=True, dirs_exist_ok=True)


DEBIAN_12 = System("bookworm")
DEBIAN_13 = System("trixie")
