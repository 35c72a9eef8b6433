"""Which modules a command loads on Python 3.15."""

import subprocess
import sys
from unittest import skipIf

from twisted.trial.unittest import SynchronousTestCase

PROGRAM = """
import contextlib, sys
from onevalue.cli.main import main
with contextlib.suppress(SystemExit):
    main({arguments})
print(*sys.modules)
"""
UNUSED = "onevalue.client.writes.hand_off"  # by a command that sends no request


def modules_after(*words: str, arguments: str = "") -> set[str]:
    command = [sys.executable, "-c", PROGRAM.format(arguments=arguments), *words]
    done = subprocess.run(command, capture_output=True, text=True, check=True)
    return set(done.stdout.splitlines()[-1].split())


@skipIf(sys.version_info < (3, 15), "needs Python 3.15")
class LazyImportTests(SynchronousTestCase):
    def test_a_short_command_loads_only_what_it_uses(self) -> None:
        assert UNUSED not in modules_after("flag", "--help")

    def test_a_program_that_calls_the_command_keeps_eager_imports(self) -> None:
        assert UNUSED in modules_after(arguments='["flag", "--help"]')

    def test_a_long_command_loads_its_code_at_the_start(self) -> None:
        assert UNUSED in modules_after("rollout", "--help")

    def test_a_ramp_loads_its_code_at_the_start(self) -> None:
        refused_ramp = ["flag", ".shop.nav", "1%,100%", "--for", "1h"]
        assert modules_after(*refused_ramp) >= modules_after(arguments=repr(refused_ramp))
