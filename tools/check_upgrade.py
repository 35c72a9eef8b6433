"""`make package`: upgrade the release before as docs/upgrading.md says. It then runs today's code with its old value.

The documented rollback restores the old version. The new wheel alone upgrades too, as older scripts install it.
"""

import json
import random
import re
import subprocess
import sys
import tempfile
import time
import venv
from pathlib import Path
from urllib.request import urlopen
from zipfile import ZipFile

from check_debian import documented_blocks

RELEASE_BEFORE = "992de76"
CLONE = Path(__file__).parents[1]
START_TIME_MAX_S = 60.0


def documented(heading: str, environment: Path) -> list[list[str]]:
    """Return the pip commands in a section of docs/upgrading.md, with this environment in place of /opt/onevalue."""
    found = re.findall(r"/opt/onevalue/bin/(pip .*)", "".join(documented_blocks("upgrading.md", heading)))
    return [command.replace("/opt/onevalue", str(environment)).split() for command in found]


def run(python: Path, *words: str, cwd: Path) -> str:
    """Run a program of an environment, and return what it prints; end this program if it fails."""
    command = [str(python.with_name(words[0])), *words[1:]]
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(f"{' '.join(command)}: {done.stderr or done.stdout}")
    return done.stdout


def with_node(python: Path, folder: Path, *words: str) -> tuple[str, str]:
    """Start a node on the same data folder as before, run `onevalue` with these words, and stop the node.

    Return the version that the node tells, and what the command prints.
    """
    host = f"127.{random.randrange(1, 250)}.{random.randrange(1, 250)}.{random.randrange(1, 250)}"
    options = ["--name", "n1", "--data-dir", "data", "--advertise", host]
    node = subprocess.Popen([python.with_name("onevalue"), "run", *options], cwd=folder, stderr=subprocess.DEVNULL)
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
        with urlopen(f"http://{host}:8080/v1/status", timeout=5) as answer:
            version = json.load(answer)["version"]
        return version, run(python, "onevalue", *words, "--url", f"http://{host}:8080", cwd=folder)
    finally:
        node.terminate()
        node.wait()


def main() -> None:
    """Install the release before, write a value, upgrade, and read it."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        source = folder / "before"
        source.mkdir()
        archive = subprocess.run(["git", "archive", RELEASE_BEFORE], cwd=CLONE, capture_output=True, check=True).stdout
        subprocess.run(["tar", "x"], cwd=source, input=archive, check=True)
        venv.create(folder / "env", with_pip=True)
        python = folder / "env" / "bin" / "python"
        leftover = CLONE / "build/lib/onevalue/deleted_module.py"  # as from a build of another commit
        leftover.parent.mkdir(parents=True, exist_ok=True)
        leftover.touch()
        for what, place in (("before", source), ("today", CLONE)):
            run(python, "pip", "wheel", "--quiet", "--no-deps", "--wheel-dir", str(folder / what), ".", cwd=place)
        (before,), (today,) = ((folder / what).glob("*.whl") for what in ("before", "today"))
        with ZipFile(today) as wheel:
            if f"onevalue/{leftover.name}" in wheel.namelist():
                sys.exit(f"{today.name} contains a module that is only in build/lib")
        run(python, "pip", "install", "--quiet", str(before), cwd=folder)
        with_node(python, folder, "set", '"as it was"')

        for command in documented("Upgrade", folder / "env"):
            run(python, *command, cwd=CLONE)
        found = with_node(python, folder, "get")
        expected = (today.name.split("-")[1], '"as it was"\n')
        if found != expected:
            sys.exit(f"upgraded as docs/upgrading.md says, a node has {found}, not {expected}")

        old_version = before.name.split("-")[1]
        for command in documented("Rollback", folder / "env"):
            run(python, *(word.replace("VERSION", old_version) for word in command), cwd=source)
        if (found := with_node(python, folder, "get")) != (old_version, expected[1]):
            sys.exit(f"rolled back to {old_version} as docs/upgrading.md says, a node has {found}")

        run(python, "pip", "install", "--quiet", "--upgrade", str(today), cwd=folder)
        if (said := run(python, "onevalue", "version", cwd=folder).split()[1]) != expected[0]:
            sys.exit(f"pip install --upgrade {today.name} leaves version {said}")
        print(f"{before.name} is upgraded to {expected[0]} and rolled back, with its value")


if __name__ == "__main__":
    main()
