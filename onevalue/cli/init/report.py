"""What `init` prints: its files, and the next steps."""

from collections.abc import Mapping
from pathlib import Path
from typing import TextIO

Steps = dict[str, list[str]]
"""The commands to print below each instruction."""

CACHE_STEP: Steps = {
    "With a cache directory, programs start with all their values during an outage:": [
        "export ONEVALUE_CACHE_DIR=~/.cache/onevalue-values"
    ]
}


def print_report(made: Mapping[Path, bool], steps: Steps, out: TextIO) -> None:
    out.writelines(f"{'made' if new else 'kept'}  {path}\n" for path, new in made.items())
    out.writelines("\n    ".join([f"\n{what}\n", *lines]) + "\n" for what, lines in steps.items() if lines)
