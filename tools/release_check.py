"""The gate before a release: run the named stages, or those that have yet to pass for today's inputs.

A stage's inputs are all committed files, except those that it is known not to read. A failure does not stop the later
stages. Each attempt keeps its log and result in build/release-check/STAGE/DIGEST_OF_INPUTS, so the report also shows a
stage that passed only when it was repeated.
"""

import argparse
import hashlib
import json
import os
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class Stage:
    """A command of the gate.

    Attributes:
        unread: git's pathspecs for the files that cannot change the result. If in doubt, leave a file out of this list.
        read: the exceptions among those files.
    """

    command: str
    unread: tuple[str, ...] = ()
    read: tuple[str, ...] = ()


# CHANGELOG.md is not prose, because tests find the earlier releases there.
PROSE = ("docs", "README.md", "CONTRIBUTING.md", "SECURITY.md", "mkdocs.yml", "tests/data/pages", ".github")
UNIT_TESTS = ("tests/unit", "tests/integration")


def _scenarios(command: str) -> Stage:
    """The providers' programs take their settings from a guide."""
    return Stage(command, (*PROSE, *UNIT_TESTS, "tests/e2e", "tests/simulation"), read=("docs/guides/providers.md",))


STAGES = {
    "build": Stage(".venv/bin/python tools/build_release.py --twice"),
    "package": Stage("make package ARGS=--all"),
    "platforms": Stage(".venv/bin/python tools/check_platforms.py"),
    "debian": Stage(".venv/bin/python tools/check_debian.py"),
    "image": Stage(".venv/bin/python tools/check_image.py"),
    "trial": Stage('NEW_SEEDS=yes make unit TESTS="tests.unit tests.integration" PYTHONHASHSEED=random'),
    "coverage": Stage("make test-coverage"),
    "oldest": Stage(".ci/test-oldest"),
    "e2e": Stage("make test-extended ARGS=tests/e2e", UNIT_TESTS),
    "simulation": Stage("make test-extended ARGS=tests/simulation", (*PROSE, *UNIT_TESTS, "tests/e2e")),
    "conformance": _scenarios("make conformance"),
    "faults": _scenarios("make faults"),
    "rollouts": _scenarios("make rollouts"),
    "deadlines": Stage("make deadlines", UNIT_TESTS),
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
    def __init__(self, clone: Path, stages: Mapping[str, Stage]) -> None:
        self._clone = clone
        self._stages = stages
        self._commit = self._git("rev-parse", "HEAD")
        self._digests = {name: self._digest_of_inputs(stage) for name, stage in stages.items()}

    def _digest_of_inputs(self, stage: Stage) -> str:
        inputs = self._git("ls-files", "--stage", "--", ".", *(f":(exclude){path}" for path in stage.unread))
        if stage.read:
            inputs += self._git("ls-files", "--stage", "--error-unmatch", "--", *stage.read)
        return hashlib.sha256(inputs.encode()).hexdigest()[:12]

    def _directory(self, stage: str) -> Path:
        return self._clone / "build" / "release-check" / stage / self._digests[stage]

    def _git(self, *arguments: str) -> str:
        return subprocess.check_output(["git", *arguments], cwd=self._clone, text=True).strip()

    def _require_commit(self) -> None:
        if self._git("status", "--porcelain") or self._git("rev-parse", "HEAD") != self._commit:
            sys.exit(f"the clone differs from commit {self._commit}: commit your changes, and start the gate again")

    def attempts(self, stage: str) -> list[Attempt]:
        results = sorted(self._directory(stage).glob("*.json"), key=lambda path: int(path.stem))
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
            result = self._directory(stage) / f"{len(self.attempts(stage)) + 1}.json"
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
                self._stages[stage].command, shell=True, cwd=self._clone, env=environ, stdout=output, stderr=output
            )
        return Attempt(status, round(time.monotonic() - began_s))

    def report(self) -> str:
        lines = [f"Commit {self._commit}. Each stage, the digest of its inputs, and its attempts:"]
        for stage in self._stages:
            results = ", ".join(map(str, self.attempts(stage)))
            lines.append(f"  {stage:<12} {self._digests[stage]}  {results or 'not run'}")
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
