"""Which modules a node imports, since each costs memory and start time."""

import subprocess
import sys

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.node.options.config import OPTIONS

PROGRAM = """
import sys
from onevalue.tap import Options, makeService
options = Options()
options.parseOptions(["--no-journal"])
makeService(options)
print(*sys.modules)
"""

LIBRARIES = {"jsonschema_rs", "openfeature", "prometheus_client", "re2"}


class ImportTests(SynchronousTestCase):
    @pytest.mark.slow
    def test_nothing_is_loaded_before_it_is_needed(self) -> None:
        loaded = set(subprocess.check_output([sys.executable, "-c", PROGRAM], text=True).split())
        directories = {"gossip.agent", *(f"features.{each.feature}" for each in OPTIONS.values() if each.feature)}
        assert "onevalue.features.web_ui.feature" in loaded
        assert loaded & {*LIBRARIES, *(f"onevalue.{each}" for each in directories)} == set()
