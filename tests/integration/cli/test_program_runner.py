"""A signal reaches the run of `watch --exec`, whenever and wherever it arrives."""

import os
import signal
import threading
from pathlib import Path
from tempfile import TemporaryDirectory

from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli.processes.program_runner import Program, handling


class SignalTests(SynchronousTestCase):
    def test_a_kill_during_the_start_is_not_lost(self):
        program = Program(["sleep", "30"], os.environ)
        program.kill()
        assert "by signal 9" in program.run("", {})

    def test_a_signal_at_another_thread_is_handled_during_the_run(self):
        pipe = Path(self.enterContext(TemporaryDirectory()), "started")
        os.mkfifo(pipe)
        program = Program(["sh", "-c", 'cat >"$0"; exec sleep 30', str(pipe)], os.environ)

        def signal_this_thread():
            pipe.read_bytes()
            signal.raise_signal(signal.SIGUSR1)

        with handling({signal.SIGUSR1: lambda *_: program.kill()}):
            threading.Thread(target=signal_this_thread, daemon=True).start()
            assert "by signal 9" in program.run("", {})

    def test_a_program_may_ignore_a_large_input(self):
        assert Program(["true"], os.environ).run("x" * 1_000_000, {}) is None
