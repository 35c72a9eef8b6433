"""The gate before a release: run the named stages, or those that have yet to pass for this commit.

A failure does not stop the later stages. Each attempt keeps its log and result in build/release-check/COMMIT, so the
report also shows a stage that passed only when it was repeated.
"""

import argparse
import json
import os
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

STAGES = {
    "build": ".venv/bin/python tools/build_release.py --twice",
    "package": "make package ARGS=--all",
    "platforms": ".venv/bin/python tools/check_platforms.py",
    "debian": ".venv/bin/python tools/check_debian.py",
    "image": ".venv/bin/python tools/check_image.py",
    "trial": 'NEW_SEEDS=yes make unit TESTS="tests.unit tests.integration" PYTHONHASHSEED=random',
    "newest": ".ci/test-as-user 'python>=3.15'",
    "extended": "make test-extended",
    "conformance": "make conformance",
    "faults": "make faults",
    "rollouts": "make rollouts",
    "deadlines": "make deadlines",
}


@dataclass(frozen=True, slots=True)
class Attempt:
    """One run of a stage. It has no status while it runs, or if it was interrupted."""

    status: int | None = None
    took_s: int = 0

    def __str__(self) -> str:
        if self.status is None:
            return "UNFINISHED"
        result = "FAILED" if self.status else "passed"
        return f"{result} ({self.took_s} s)"


class Gate:
    def __init__(self, clone: Path, stages: Mapping[str, str]) -> None:
        self._clone = clone
        self._stages = stages
        self._commit = self._git("rev-parse", "HEAD")
        self._directory = clone / "build" / "release-check" / self._commit

    def _git(self, *arguments: str) -> str:
        return subprocess.check_output(["git", *arguments], cwd=self._clone, text=True).strip()

    def _require_commit(self) -> None:
        if self._git("status", "--porcelain") or self._git("rev-parse", "HEAD") != self._commit:
            sys.exit(f"the clone differs from commit {self._commit}: commit your changes, and start the gate again")

    def attempts(self, stage: str) -> list[Attempt]:
        results = sorted((self._directory / stage).glob("*.json"), key=lambda path: int(path.stem))
        return [Attempt(**json.loads(path.read_bytes())) for path in results]

    def pending(self) -> list[str]:
        """Return the stages that have never run, or whose last attempt did not pass."""
        return [stage for stage in self._stages if not self._has_passed(stage)]

    def _has_passed(self, stage: str) -> bool:
        attempts = self.attempts(stage)
        return bool(attempts) and attempts[-1].status == 0

    def run(self, stages: Sequence[str]) -> None:
        self._require_commit()
        for stage in stages:
            result = self._directory / stage / f"{len(self.attempts(stage)) + 1}.json"
            result.parent.mkdir(parents=True, exist_ok=True)
            result.write_text(json.dumps(asdict(Attempt())))
            attempt = self._attempt(stage, result.with_suffix(".log"))
            self._require_commit()
            result.write_text(json.dumps(asdict(attempt)))
            print(f"{stage}: {attempt}", flush=True)

    def _attempt(self, stage: str, log: Path) -> Attempt:
        print(f"{stage}: running, with its output in {log}", flush=True)
        # In CI, a missing program fails a test instead of skipping it. MAKEFLAGS would pass on the gate's own ARGS.
        environ = {**os.environ, "CI": "true", "MAKEFLAGS": "", "ARGS": ""}
        began_s = time.monotonic()
        with log.open("wb") as output:
            status = subprocess.call(
                self._stages[stage], shell=True, cwd=self._clone, env=environ, stdout=output, stderr=output
            )
        return Attempt(status, round(time.monotonic() - began_s))

    def report(self) -> str:
        lines = [f"Commit {self._commit}:"]
        for stage in self._stages:
            results = ", ".join(map(str, self.attempts(stage)))
            lines.append(f"  {stage:<12} {results or 'not run'}")
        return "\n".join(lines)


def main() -> None:
    parser = argparse.ArgumentParser(prog="make release-check", description=__doc__)
    parser.add_argument("stages", nargs="*", metavar="STAGE", help=", ".join(STAGES))
    stages = parser.parse_args().stages
    for stage in stages:
        if stage not in STAGES:
            parser.error(f"{stage} is not one of the stages: {', '.join(STAGES)}")
    gate = Gate(Path(__file__).parents[1], STAGES)
    try:
        gate.run(stages or gate.pending())
    finally:
        print(f"\n{gate.report()}", flush=True)
    if gate.pending():
        sys.exit("The gate has not passed. `make release-check` runs the stages that remain.")


if __name__ == "__main__":
    main()
