"""The errors of `watch --exec` and `rollout --check` for programs that cannot run."""

import os
import subprocess
import tempfile
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli.processes.exec_errors import why_failed, why_missing, why_not_started
from tests.support.golden import check_wording


class ProgramTests(SynchronousTestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.addCleanup(os.chdir, Path.cwd())
        os.chdir(directory.name)

    def write(self, text: str, mode: int = 0o755) -> None:
        Path("apply.sh").write_text(text, newline="")
        Path("apply.sh").chmod(mode)

    def run_it(self) -> str | None:
        try:
            status = subprocess.run(["./apply.sh"], check=False, stderr=subprocess.DEVNULL).returncode
        except OSError as error:
            return why_not_started("./apply.sh", error)
        return why_failed("./apply.sh", status)

    def test_a_command_that_is_missing_is_named(self) -> None:
        check_wording(why_missing("./apply.sh"))
        self.write("#!/bin/sh\n", 0o644)
        check_wording(why_missing("./apply.sh"))
        check_wording(why_missing("apply.sh"))
        self.write("#!/bin/sh\n")
        check_wording(why_missing("apply.sh"))
        assert [why_missing(each) for each in ("./apply.sh", "sh")] == [None, None]
        check_wording(why_missing(""))

    def test_a_broken_shebang_is_explained(self) -> None:
        """The kernel, `env` and shells only report a missing file."""
        for text in [
            "#!/bin/sh\r\nexit 0\r\n",
            "#!/usr/bin/env sh\r\nexit 0\r\n",
            "exit 0\n",
            "#!/nonexistent/sh\n",
            "\0\n",
            "#!/bin/sh\nexit 127\n",
            "#!/bin/sh\nkill -9 $$\n",
        ]:
            self.write(text)
            check_wording(self.run_it())
        self.write("#!/bin/sh\nexit 0\n")
        assert self.run_it() is None

    def test_a_deleted_program_is_reported_without_crashing(self) -> None:
        check_wording(self.run_it())
