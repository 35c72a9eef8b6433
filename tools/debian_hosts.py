"""Debian containers that run their own systemd, for `make packages`."""

import json
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tools.build_debian import debian_version
from tools.commands import CLONE, output
from tools.debian_systems import System, install_previous_python

BUILD = CLONE / "build" / "debian"
_NSPAWN = ["systemd-nspawn", "--quiet", "--register=no", "--keep-unit"]
SPAWN = [*_NSPAWN, "--private-network"]
WAIT_TIME_MAX_S = 60.0
PYTHON = "/opt/onevalue/bin/python"


def expect(found: object, expected: object, what: str) -> None:
    """Exit with an error unless `found` equals `expected`."""
    if found != expected:
        sys.exit(f"{what}: got {found!r}, expected {expected!r}")


class Host:
    """A booted Debian container. Its commands get `token`."""

    def __init__(self, root: Path, pid: int) -> None:
        self.root = root
        self.token = ""
        self._pid = pid

    def run(self, *command: str) -> str:
        """Run a command in the container and return its output. Exit if it fails."""
        enter = ["nsenter", f"--target={self._pid}", "--all", "--root", "--wdns=/"]
        variables = ["PATH=/usr/local/bin:/usr/sbin:/usr/bin", "HOME=/root"]
        if self.token:
            variables.append(f"ONEVALUE_TOKEN={self.token}")
        return output(*enter, "env", "-i", *variables, *command)

    def succeeds(self, *command: str) -> bool:
        """Return whether a command exits with status 0 in the container."""
        return self.run("sh", "-c", '"$@" >/dev/null 2>&1; echo $?', "sh", *command) == "0\n"

    def log(self) -> str:
        return self.run("journalctl", "--unit=onevalue", "--output=cat")

    def install(self, package: Path) -> None:
        shutil.copy(package, self.root / "root")
        self.run("apt-get", "install", "--yes", "--allow-downgrades", f"/root/{package.name}")
        self.expect_version(package)

    def expect_version(self, package: Path) -> None:
        """Wait until the node is ready, and check that it runs the version of `package`."""
        until(lambda: self.run("sh", "-c", "systemctl is-active onevalue || true") == "active\n", "the service starts")
        expect(debian_version(self.status()["version"]), version_of(package), "version of the node")

    def status(self) -> dict[str, Any]:
        return json.loads(self.run("onevalue", "status", "--json"))

    def listening_addresses(self) -> set[str]:
        """Return the listening addresses, in the format of /proc/net."""
        lines = [
            line.split()
            for table in ("tcp", "udp", "tcp6", "udp6")
            for line in Path(f"/proc/{self._pid}/net/{table}").read_text().splitlines()[1:]
        ]
        return {address for _, address, _, state, *_ in lines if state in {"0A", "07"}}  # listening TCP, and UDP


def until(check: Callable[[], bool], what: str) -> None:
    """Poll until `check` is true. Exit on timeout."""
    deadline = time.monotonic() + WAIT_TIME_MAX_S
    while not check():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting until {what}")
        time.sleep(0.2)


def version_of(package: Path) -> str:
    return package.name.split("_")[1]


def documented_blocks(page: str, heading: str) -> list[str]:
    """Return the indented command blocks in a section of a documentation page."""
    section = (CLONE / "docs" / page).read_text(encoding="utf-8").partition(f"# {heading}\n")[2].partition("\n#")[0]
    return re.findall(r"(?:^ {4}.*\n)+", section, re.MULTILINE)


def source_of(release: str) -> Path:
    source = BUILD / release
    shutil.rmtree(source, ignore_errors=True)
    output("git", "clone", "--quiet", "--no-checkout", CLONE, source)
    output("git", "-C", source, "checkout", "--quiet", release)
    return source


def bare_copy(system: System, name: str, *packages: str) -> Path:
    """Return a new root with systemd and these packages, and without any Python."""
    root = BUILD / f"{system.codename}-{name}"
    shutil.rmtree(root, ignore_errors=True)
    BUILD.mkdir(parents=True, exist_ok=True)
    output("cp", "--archive", system.root_with("systemd-sysv", *packages), root)
    return root


def prepared_copy(system: System, name: str, *packages: str) -> Path:
    """Return a new root in which this release's package and the previous one install without a network."""
    root = bare_copy(system, name, "ca-certificates", *packages)
    install_previous_python(root)
    return root


@contextmanager
def booted(root: Path, network_namespace: str | None = None) -> Iterator[Host]:
    """Boot a root file system, and shut it down afterwards. By default, it has no network."""
    command = SPAWN
    if network_namespace is not None:
        command = ["nsenter", f"--net={network_namespace}", *_NSPAWN, "--resolv-conf=off"]
    with (BUILD / f"{root.name}.log").open("wb") as log:
        spawn = subprocess.Popen(
            [*command, "--console=pipe", "--boot", f"--directory={root}"],
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=log,
        )
    children = Path(f"/proc/{spawn.pid}/task/{spawn.pid}/children")

    def systemd_is_ready() -> bool:
        return any(Path(f"/proc/{pid}/root/run/systemd/private").exists() for pid in children.read_text().split())

    try:
        until(systemd_is_ready, "systemd starts")
        yield Host(root, int(children.read_text()))
    finally:
        spawn.terminate()  # makes systemd stop its services
        spawn.wait()
