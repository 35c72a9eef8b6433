"""`make unit` runs the same unit and integration tests under trial as `make test` runs under pytest."""

import re
import subprocess
import sys
from pathlib import Path

from tests.lab.processes import PATH

ROOT = Path(__file__).parents[3]
LIST_FOR_TRIAL = "from tests import quick; print(*(test.id() for test in quick.test_suite()))"


def output_of(*command):
    """The environment lacks the variables of the make that runs this test."""
    return subprocess.check_output(command, cwd=ROOT, env={"PATH": PATH}, text=True)


def test_trial_and_pytest_select_the_same_quick_tests():
    collect = ["--collect-only", "-q", "--assert=plain", "-m", "not slow", "tests/unit", "tests/integration"]
    node_ids = re.findall(r"(?m)^tests/\S+::\S+$", output_of(sys.executable, "-m", "pytest", *collect))
    of_pytest = {re.sub(r"/|(\.py)?::", ".", node_id) for node_id in node_ids}
    assert set(output_of(sys.executable, "-c", LIST_FOR_TRIAL).split()) == of_pytest


def test_the_readme_has_the_command_of_make_unit():
    [command] = re.findall(r"python -m twisted.trial .*", output_of("make", "--dry-run", "unit"))
    assert f"`{command}`" in (ROOT / "README.md").read_text("utf-8")


def test_make_provider_does_not_install_the_server():
    assert output_of("make", "--dry-run", "--always-make", "provider") == "python3 tools/build_provider.py\n"
