"""Why a program does not run: what `watch --exec` and `rollout --check` say of files as people have them."""

import os
import subprocess
import tempfile
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli.exec_errors import why_failed, why_missing, why_not_started


class ProgramTests(SynchronousTestCase):
    """Programs in the present folder."""

    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.addCleanup(os.chdir, Path.cwd())
        os.chdir(folder.name)

    def write(self, text: str, mode: int = 0o755) -> None:
        """Write the program."""
        Path("apply.sh").write_text(text, newline="")
        Path("apply.sh").chmod(mode)

    def run_it(self) -> str | None:
        """Return why the program fails, after it was run."""
        try:
            status = subprocess.run(["./apply.sh"], check=False, stderr=subprocess.DEVNULL).returncode
        except OSError as error:
            return why_not_started("./apply.sh", error)
        return why_failed("./apply.sh", status)

    def test_a_command_that_is_missing_is_named(self) -> None:
        """And what to do if the file is there."""
        assert why_missing("./apply.sh") == "there is no command './apply.sh'"
        self.write("#!/bin/sh\n", 0o644)
        assert why_missing("./apply.sh") == "./apply.sh is not executable. Make it so: chmod +x ./apply.sh"
        assert "write ./apply.sh" in str(why_missing("apply.sh"))
        self.write("#!/bin/sh\n")
        assert "write ./apply.sh" in str(why_missing("apply.sh"))
        assert [why_missing(each) for each in ("./apply.sh", "sh")] == [None, None]
        assert why_missing("") == "there is no command ''"

    def test_a_broken_shebang_is_explained(self) -> None:
        """The system, `env` and shells only say that a file is not there."""
        for text, why in [
            ("#!/bin/sh\r\nexit 0\r\n", "./apply.sh cannot be run: its lines end with CR LF"),
            ("#!/usr/bin/env sh\r\nexit 0\r\n", "./apply.sh failed with status 127: its lines end with CR LF"),
            ("exit 0\n", "./apply.sh cannot be run: its first line must say what runs it"),
            (
                "#!/nonexistent/sh\n",
                "./apply.sh cannot be run: its first line names /nonexistent/sh, which is not there",
            ),
            ("\0\n", "./apply.sh cannot be run: Exec format error"),
            ("#!/bin/sh\nexit 127\n", "./apply.sh failed with status 127"),
            ("#!/bin/sh\nkill -9 $$\n", "./apply.sh was ended by signal 9"),
        ]:
            self.write(text)
            assert str(self.run_it()).startswith(why), self.run_it()
        self.write("#!/bin/sh\nexit 0\n")
        assert self.run_it() is None

    def test_a_deleted_program_is_reported_without_crashing(self) -> None:
        """The word of the system stands."""
        assert self.run_it() == "./apply.sh cannot be run: No such file or directory"
