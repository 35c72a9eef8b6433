"""Run the programs of `--check` without a child process, so that a test can stay in virtual time."""

import subprocess
from types import SimpleNamespace

from onevalue.cli.rollouts import checks


def fake_checks(test, run):
    """Let each check end at once. `run` takes its command and its environment, and returns the exit status."""

    def start(command, env, **_):
        return SimpleNamespace(returncode=run(command, env), wait=lambda *_: None)

    test.patch(checks, "subprocess", SimpleNamespace(Popen=start, TimeoutExpired=subprocess.TimeoutExpired))
