"""Minimal Debian systems for `make packages`. Each is bootstrapped once, and then kept in a cache."""

import os
import shutil
from dataclasses import dataclass
from pathlib import Path

from tools.build_debian import PYTHON, output

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "onevalue-packages"
"""Shared by all clones. Delete it to test with Debian's latest updates."""


@dataclass(frozen=True, slots=True)
class System:
    """A release of Debian, and the version of its Python."""

    codename: str
    python: str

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


def install_python(root: Path) -> None:
    """Copy the installation of our Python to the same path. It may need no library that a minimal Debian lacks."""
    prefix = PYTHON.parents[1]
    shutil.copytree(prefix, root / prefix.relative_to("/"), symlinks=True, dirs_exist_ok=True)


DEBIAN_12 = System("bookworm", "3.11")
DEBIAN_13 = System("trixie", "3.13")
