"""The tiers together contain every test. make prints the commands of each tier, and those list their tests."""

import json
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab.processes import PATH
from tools.release_check import STAGES

ROOT = Path(__file__).parents[3]
CI_TARGETS = ("test", "test-e2e")


def runs_of(*commands):
    """Return the module and the arguments of each run of pytest or trial that these make commands would start."""
    # The environment lacks the variables of the make that runs this test.
    environ = {"PATH": PATH, "MAKEFLAGS": "n"}
    printed = subprocess.check_output(" && ".join(commands), shell=True, cwd=ROOT, env=environ, text=True)
    return [shlex.split(run) for run in re.findall(r"python -m ((?:pytest|twisted.trial) [^|\n]*)", printed)]


def list_tests():
    runs = {
        "all": [["pytest", "tests"]],
        "test": runs_of("make test"),
        "unit": runs_of("make unit"),
        "ci": runs_of(f"make {' '.join(CI_TARGETS)}"),
        "gate": runs_of(*(STAGES[stage].command for stage in ("trial", "coverage", "e2e", "simulation"))),
    }
    command = [sys.executable, "-m", "tests.support.project.list_tests", json.dumps(runs)]
    printed = subprocess.check_output(command, cwd=ROOT, text=True)
    return {name: set(tests) for name, tests in json.loads(printed.splitlines()[-1]).items()}


def test_the_tiers_together_contain_every_test_and_trial_agrees_with_pytest():
    listed = list_tests()
    assert listed["ci"] | listed["gate"] == listed["all"]
    assert listed["test"] < listed["ci"]
    assert listed["unit"] == {test for test in listed["test"] if not test.startswith("tests.e2e.smoke.")}


@pytest.mark.parametrize("target", CI_TARGETS)
def test_ci_runs_the_target(target):
    assert re.search(rf"(make|test-as-user \S+) {target}(?![\w-])", (ROOT / ".ci/run").read_text("utf-8"))


def test_the_readme_has_the_command_of_make_unit():
    [run] = runs_of("make unit")
    assert f"`python -m {shlex.join(run)}`" in (ROOT / "README.md").read_text("utf-8")
