"""What the user and the history learn about a failed `--check`."""

import io
from contextlib import redirect_stderr

from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli.rollouts.checks import Checks
from tests.support.cli.command_in_memory import Terminal

TIME_MAX_S = 60.0


def failure_with(err: io.StringIO) -> str | None:
    checks = Checks([["sh", "-c", "exit 0"], ["sh", "-c", "exit 3"]], TIME_MAX_S, keeps_stdout=False)
    with redirect_stderr(err):
        checks.start_round({})
        checks.wait(TIME_MAX_S)
    return checks.failure


class FailedCheckTests(SynchronousTestCase):
    def test_a_terminal_shows_the_whole_command_but_the_history_does_not(self) -> None:
        err = Terminal()
        assert failure_with(err) == "sh failed with status 3"
        assert err.getvalue() == "This check failed: sh -c 'exit 3'\n"

    def test_a_log_gets_no_arguments(self) -> None:
        err = io.StringIO()
        assert failure_with(err) == "sh failed with status 3"
        assert err.getvalue() == ""
