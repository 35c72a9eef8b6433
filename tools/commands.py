"""Run the programs that build and check the packages."""

import subprocess
import sys
from pathlib import Path

CLONE = Path(__file__).parents[1]


def output(*command: str | Path) -> str:
    """Run a command in the clone, and return what it prints. Exit if it fails."""
    try:
        done = subprocess.run(command, cwd=CLONE, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        sys.exit(f"{command[0]} is missing: install Debian's package")
    if done.returncode:
        sys.exit(f"{' '.join(map(str, command))}: {done.stderr or done.stdout}")
    return done.stdout
