"""The release gate, with small stages in a repository of its own."""

import io
import re
import subprocess
from contextlib import redirect_stdout
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from twisted.trial.unittest import SynchronousTestCase

from tools.release_check import Gate

STAGES = {"flaky": "test -e build/tried || ! touch build/tried", "steady": "true"}


class GateTests(SynchronousTestCase):
    def setUp(self):
        self.enterContext(redirect_stdout(io.StringIO()))
        self.clone = Path(self.enterContext(TemporaryDirectory()))
        (self.clone / ".gitignore").write_text("build\n")
        self.git("init")
        self.git("add", ".")
        self.git("commit", "-m", "first")
        self.gate = Gate(self.clone, STAGES)

    def git(self, *arguments):
        settings = ["-c", "user.name=ann", "-c", "user.email=ann@example.com", "-c", "commit.gpgsign=false"]
        subprocess.run(["git", *settings, *arguments], cwd=self.clone, check=True, capture_output=True)

    def test_a_failure_does_not_stop_later_stages(self):
        self.gate.run(["flaky", "steady"])
        assert self.gate.pending() == ["flaky"]

    def test_the_report_shows_every_attempt(self):
        self.gate.run(["flaky"])
        Gate(self.clone, STAGES).run(["flaky"])
        assert re.search(r"flaky +FAILED \(\d+ s\), passed \(\d+ s\)\n +steady +not run", self.gate.report())
        assert self.gate.pending() == ["steady"]

    def test_results_do_not_count_for_another_commit(self):
        self.gate.run(["steady"])
        self.git("commit", "--allow-empty", "-m", "second")
        assert Gate(self.clone, STAGES).pending() == ["flaky", "steady"]

    def test_uncommitted_changes_are_refused(self):
        (self.clone / "new.py").touch()
        with pytest.raises(SystemExit, match="differs from commit"):
            self.gate.run(["steady"])
        assert self.gate.attempts("steady") == []

    def test_a_stage_does_not_pass_if_the_clone_changes_meanwhile(self):
        gate = Gate(self.clone, {"editing": "touch new.py"})
        with pytest.raises(SystemExit, match="differs from commit"):
            gate.run(["editing"])
        assert gate.pending() == ["editing"]
