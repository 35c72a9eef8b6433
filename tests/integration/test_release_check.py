"""The release gate, with small stages in a repository of its own."""

import io
import re
import subprocess
from contextlib import redirect_stdout
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from twisted.trial.unittest import SynchronousTestCase

from tools.release_check import Gate, Stage

STAGES = {
    "flaky": Stage("test -e build/tried || ! touch build/tried"),
    "steady": Stage("true", unread=("docs",), read=("docs/settings.md",)),
}


class GateTests(SynchronousTestCase):
    def setUp(self):
        self.enterContext(redirect_stdout(io.StringIO()))
        self.clone = Path(self.enterContext(TemporaryDirectory()))
        (self.clone / ".gitignore").write_text("build\n")
        (self.clone / "docs").mkdir()
        (self.clone / "docs/settings.md").touch()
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
        assert re.search(r"flaky +\w+ +FAILED \(\d+ s\), passed \(\d+ s\)\n +steady +\w+ +not run", self.gate.report())
        assert self.gate.pending() == ["steady"]

    def is_repeated_after_changing(self, name):
        self.gate.run(["steady"])
        (self.clone / name).write_text("changed")
        self.git("add", ".")
        self.git("commit", "-m", "second")
        return "steady" in Gate(self.clone, STAGES).pending()

    def test_a_new_file_is_an_input(self):
        assert self.is_repeated_after_changing("docs.py")

    def test_a_result_outlasts_a_change_of_an_unread_file(self):
        assert not self.is_repeated_after_changing("docs/guide.md")

    def test_an_exception_among_the_unread_files_is_an_input(self):
        assert self.is_repeated_after_changing("docs/settings.md")

    def test_a_staged_change_is_refused(self):
        (self.clone / "new.py").touch()
        self.git("add", ".")
        with pytest.raises(SystemExit, match="differs from commit"):
            Gate(self.clone, STAGES).run([])

    def test_uncommitted_changes_are_refused(self):
        (self.clone / "new.py").touch()
        with pytest.raises(SystemExit, match="differs from commit"):
            self.gate.run(["steady"])
        assert self.gate.attempts("steady") == []

    def test_a_stage_does_not_pass_if_the_clone_changes_meanwhile(self):
        gate = Gate(self.clone, {"editing": Stage("touch new.py")})
        with pytest.raises(SystemExit, match="differs from commit"):
            gate.run(["editing"])
        assert gate.pending() == ["editing"]
