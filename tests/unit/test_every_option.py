"""The end-to-end tests start their nodes with all compatible options."""

from pathlib import Path
from tempfile import TemporaryDirectory

from twisted.trial.unittest import SynchronousTestCase

from tests.lab.every_option import APART, every_option, variables


class EveryOptionTests(SynchronousTestCase):
    def test_each_option_is_enabled_or_has_an_exemption(self) -> None:
        """A new option must be enabled in all end-to-end tests, or be listed with a reason."""
        with TemporaryDirectory() as directory:
            on = every_option(Path(directory), "n1", "127.0.0.1").keys()
        apart = {variables()[name] for name in APART}
        assert not on & apart
        advice = "add the option to `every_option`, or with a reason to APART, in tests/lab/every_option.py"
        assert on | apart == set(variables().values()), advice
