"""The Python that the Debian package bundles: conda-forge's build, with the C libraries that it needs.

No supported Debian has a recent enough Python. deploy/python.lock pins each of conda-forge's packages by its hash, and
micromamba downloads them. `make lock` runs this module to update that file.
"""

import json
import platform
import shutil
import sys
from dataclasses import astuple, dataclass
from pathlib import Path
from typing import Any

from tools.commands import CLONE, output

VERSION = "3.15"
LOCK = CLONE / "deploy" / "python.lock"
PLATFORMS = {"x86_64": "linux-64", "aarch64": "linux-aarch64"}
CREATE = ("micromamba", "create", "--yes", "--quiet", "--override-channels", "--channel=conda-forge")

PACKAGES = (
    "python",
    "bzip2",
    "libexpat",
    "libffi",
    "liblzma",
    "libmpdec",
    "libsqlite",
    "libzlib",
    "openssl",
    "zstd",
)
"""Python's other dependencies serve only UNUSED_MODULES, or come from Debian."""

DEBIAN_PACKAGES = ("ca-certificates", "libgcc-s1", "tzdata")
SYSTEM_FILES = {
    "ssl/cert.pem": "/etc/ssl/certs/ca-certificates.crt",
    "ssl/certs": "/etc/ssl/certs",
    "share/zoneinfo": "/usr/share/zoneinfo",
}
"""Links from where this build looks for certificate authorities and time zones, to those that the host updates."""

USED_FILES = (f"bin/python{VERSION}", f"lib/python{VERSION}", "lib/lib*.so.*", "ssl/openssl.cnf")
UNUSED_MODULES = (
    "config-*",
    "curses",
    "ensurepip",
    "idlelib",
    "site-packages/*",
    "test",
    "tkinter",
    "turtle*",
    "lib-dynload/_curses*",
    "lib-dynload/_test*",
    "lib-dynload/_tkinter.*",
    "lib-dynload/_uuid.*",  # `uuid` works without it
    "lib-dynload/readline.*",
)


@dataclass(frozen=True, slots=True)
class Pin:
    """A line of the lock file: one of conda-forge's packages."""

    platform: str
    name: str
    version: str
    build: str
    sha256: str

    @classmethod
    def of(cls, record: dict[str, Any]) -> Pin:
        return cls(record["subdir"], record["name"], record["version"], record["build"], record["sha256"])


@dataclass(frozen=True, slots=True)
class Component:
    """Something that the Debian package bundles."""

    name: str
    version: str
    declared_license: str | None
    license_texts: list[str]


def locked() -> list[Pin]:
    """Return the packages for this machine's architecture."""
    pins = [Pin(*line.split()) for line in LOCK.read_text(encoding="ascii").splitlines()]
    own_pins = [pin for pin in pins if pin.platform == PLATFORMS.get(platform.machine())]
    if not own_pins:
        sys.exit(f"{LOCK.name} has no Python for {platform.machine()}")
    return own_pins


def install(directory: Path, final_directory: Path, scratch: Path) -> list[Component]:
    """Install Python in `directory`, with the paths of `final_directory` compiled in. Return what it consists of."""
    if shutil.which("micromamba") is None:
        sys.exit("the package's Python comes from conda-forge, so install micromamba: https://mamba.readthedocs.io")
    pins = locked()
    specifications = [f"{pin.name}=={pin.version}={pin.build}" for pin in pins]
    places = (f"--prefix={scratch}", f"--relocate-prefix={final_directory}")
    output(*CREATE, "--no-deps", "--no-pyc", "--always-copy", *places, *specifications)

    records = [json.loads(file.read_bytes()) for file in sorted(scratch.glob("conda-meta/*.json"))]
    records = [record for record in records if record["name"] != "pip"]  # micromamba adds it despite --no-deps
    if differing := {pin.name for pin in set(map(Pin.of, records)) ^ set(pins)}:
        sys.exit(f"these downloads do not match {LOCK.name}: {', '.join(sorted(differing))}")

    _move_used_files(scratch, directory)
    for link, target in SYSTEM_FILES.items():
        (directory / link).parent.mkdir(exist_ok=True)
        (directory / link).symlink_to(target)
    for path in directory.rglob("*"):
        if not path.is_symlink():
            path.chmod(path.stat().st_mode & 0o755)  # conda-forge's files are writable by their group
    return [_component(record) for record in records]


def _move_used_files(source: Path, destination: Path) -> None:
    for pattern in UNUSED_MODULES:
        for path in list(source.glob(f"lib/python{VERSION}/{pattern}")):
            if path.is_dir():
                shutil.rmtree(path)
            else:
                path.unlink()
    for pattern in USED_FILES:
        for path in list(source.glob(pattern)):
            parent = destination / path.parent.relative_to(source)
            parent.mkdir(parents=True, exist_ok=True)
            path.move_into(parent)


def _component(record: dict[str, Any]) -> Component:
    licenses = Path(record["extracted_package_dir"], "info", "licenses")
    texts = [file.read_text(encoding="utf-8") for file in sorted(licenses.rglob("*")) if file.is_file()]
    return Component(record["name"], record["version"], record.get("license"), texts)


def _newest(conda_platform: str) -> list[Pin]:
    solve = ("--dry-run", "--json", "--name=onevalue-lock", f"--platform={conda_platform}")
    solution = json.loads(output(*CREATE, *solve, f"python={VERSION}"))
    records = {record["name"]: record for record in solution["actions"]["LINK"]}
    return [Pin.of(records[name]) for name in PACKAGES]


def main() -> None:
    pins = [pin for conda_platform in PLATFORMS.values() for pin in _newest(conda_platform)]
    LOCK.write_text("".join(" ".join(astuple(pin)) + "\n" for pin in pins), encoding="ascii")


if __name__ == "__main__":
    main()
