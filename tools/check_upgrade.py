"""`make package`: upgrade the previous release as the upgrade guide describes, and check its version and value.

The documented rollback must restore the old version. Installing only the new wheel, as older scripts do, must work too.
"""

import json
import re
import subprocess
import sys
import tempfile
import time
import venv
from pathlib import Path
from urllib.request import urlopen
from zipfile import ZipFile

from loopback import reserve_address

from tests.lab.releases import PREVIOUS
from tools.commands import output
from tools.debian_hosts import documented_blocks

CLONE = Path(__file__).parents[1]
START_TIME_MAX_S = 60.0


def documented(heading: str, environment: Path) -> list[list[str]]:
    """Return the pip commands in a section of the upgrade guide, with this environment in place of /opt/onevalue."""
    found = re.findall(r"/opt/onevalue/bin/(pip .*)", "".join(documented_blocks("operations/upgrading.md", heading)))
    return [command.replace("/opt/onevalue", str(environment)).split() for command in found]


def run(python: Path, *args: str, cwd: Path) -> str:
    """Run a program from the environment of `python` and return its output. Exit if it fails."""
    command = [str(python.with_name(args[0])), *args[1:]]
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"{' '.join(command)}: {done.stderr or done.stdout}")
    return done.stdout


def with_node(python: Path, directory: Path, *args: str) -> tuple[str, str]:
    """Start a node on the existing data directory, run `onevalue` with `args`, and stop the node.

    Return the node's version and the command's output.
    """
    host = reserve_address()
    options = ["--name", "n1", "--data-dir", "data", "--advertise", host]
    node = subprocess.Popen([python.with_name("onevalue"), "run", *options], cwd=directory, stderr=subprocess.DEVNULL)
    try:
        deadline = time.monotonic() + START_TIME_MAX_S
        while True:
            try:
                urlopen(f"http://{host}:8080/readyz", timeout=5).close()
                break
            except OSError:
                if node.poll() is not None or time.monotonic() > deadline:
                    raise
                time.sleep(0.1)
        with urlopen(f"http://{host}:8080/v1/status", timeout=5) as response:
            version = json.load(response)["version"]
        return version, run(python, "onevalue", *args, "--url", f"http://{host}:8080", cwd=directory)
    finally:
        node.terminate()
        node.wait()


def check_out(release: str, directory: Path) -> None:
    """Check out a release with the commands of the upgrade guide."""
    [block] = documented_blocks("operations/upgrading.md", "Installing an earlier release")
    placeholders = {"COMMIT": release, "DIRECTORY": directory}
    for command in block.splitlines():
        output(*(placeholders.get(word, word) for word in command.split()))


def main() -> None:
    """Install the previous release, write a value, upgrade, and read it back."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        source = directory / "before"
        check_out(PREVIOUS, source)
        venv.create(directory / "env", with_pip=True)
        python = directory / "env" / "bin" / "python"
        leftover = CLONE / "build/lib/onevalue/deleted_module.py"  # as if left by a build of another commit
        leftover.parent.mkdir(parents=True, exist_ok=True)
        leftover.touch()
        for what, place in (("before", source), ("today", CLONE)):
            run(python, "pip", "wheel", "--quiet", "--no-deps", "--wheel-dir", str(directory / what), ".", cwd=place)
        (before,), (today,) = ((directory / what).glob("*.whl") for what in ("before", "today"))
        with ZipFile(today) as wheel:
            if f"onevalue/{leftover.name}" in wheel.namelist():
                sys.exit(f"{today.name} contains a module that is only in build/lib")
        run(python, "pip", "install", "--quiet", str(before), cwd=directory)
        with_node(python, directory, "set", '"as it was"')

        for command in documented("Upgrade", directory / "env"):
            run(python, *command, cwd=CLONE)
        found = with_node(python, directory, "get")
        expected = (today.name.split("-")[1], '"as it was"\n')
        if found != expected:
            sys.exit(f"after the upgrade in docs/operations/upgrading.md, the node has {found}, expected {expected}")

        old_version = before.name.split("-")[1]
        for command in documented("Rollback", directory / "env"):
            run(python, *(word.replace("VERSION", old_version) for word in command), cwd=source)
        if (found := with_node(python, directory, "get")) != (old_version, expected[1]):
            sys.exit(f"after the rollback to {old_version} in docs/operations/upgrading.md, the node has {found}")

        run(python, "pip", "install", "--quiet", "--upgrade", str(today), cwd=directory)
        if (installed := run(python, "onevalue", "version", cwd=directory).split()[1]) != expected[0]:
            sys.exit(f"pip install --upgrade {today.name} leaves version {installed}")
        print(f"{before.name} was upgraded to {expected[0]} and rolled back, and kept its value")


if __name__ == "__main__":
    main()
