"""Run the stages of `make release-check` or `make packages`, and print the result and the time of each.

A failure does not stop the later stages. The logs are in build/release-check.
"""

import argparse
import os
import subprocess
import sys
import time
from collections.abc import Mapping
from pathlib import Path

ROOT = Path(__file__).parents[1]

TARGETS = {
    "release-check": {
        "e2e": "make test-e2e-rest",
        "deadlines": "make deadlines",
        "faults": "make faults",
        "conformance": "make conformance",
        "rollouts": "make rollouts",
        "simulation": "make test-all ARGS=tests/simulation WORKERS=2",
        "oldest": ".ci/test-oldest",
        "bench": "make bench ARGS=--quick",
    },
    "packages": {
        "build": ".venv/bin/python -m tools.build_release --twice",
        "package": "make package ARGS=--all",
        "platforms": ".venv/bin/python tools/check_platforms.py",
        "debian": ".venv/bin/python tools/check_debian.py",
        "image": ".venv/bin/python tools/check_image.py",
    },
}
"""The stages of each make target, and their commands."""


def run_stages(commands: Mapping[str, str], logs: Path) -> list[str]:
    """Return the stages that have failed."""
    logs.mkdir(parents=True, exist_ok=True)
    # In CI, a missing program fails a test instead of skipping it. MAKEFLAGS would pass on the ARGS of our own target.
    environ = {**os.environ, "CI": "true", "SEED": "0", "MAKEFLAGS": "", "ARGS": ""}
    failed = []
    for stage, command in commands.items():
        log = logs / f"{stage}.log"
        print(f"{stage:<12}", end="", flush=True)
        began_s = time.monotonic()
        with log.open("wb") as output:
            status = subprocess.call(command, shell=True, cwd=ROOT, env=environ, stdout=output, stderr=output)
        result = f"FAILED, see {log}" if status else "passed"
        print(f"{time.monotonic() - began_s:5.0f} s  {result}", flush=True)
        if status:
            failed.append(stage)
    return failed


def main() -> None:
    target, *arguments = sys.argv[1:]
    commands = TARGETS[target]
    parser = argparse.ArgumentParser(prog=f"make {target}", description=__doc__)
    parser.add_argument("stages", nargs="*", choices=commands, help="run only these stages")
    stages = parser.parse_args(arguments).stages or commands
    if failed := run_stages({stage: commands[stage] for stage in stages}, ROOT / "build/release-check"):
        sys.exit(f"After a fix, run .ci/run and: make {target} ARGS='{' '.join(failed)}'")


if __name__ == "__main__":
    main()
