"""A node does not start with a Twisted that has renamed a private attribute."""

import subprocess
import sys
import tempfile

import pytest
from twisted.trial.unittest import SynchronousTestCase

PROGRAM = """
import inspect, sys
from twisted.web import http
exec(inspect.getsource(http).replace("_dataBuffer", "_renamed"), vars(http))
from onevalue.cli.main import main
sys.exit(main())
"""


@pytest.mark.slow
class IncompatibleTwistedTests(SynchronousTestCase):
    def test_the_node_exits_with_one_line_that_has_the_remedy(self):
        with tempfile.TemporaryDirectory() as directory:
            options = ["--bind=127.0.0.1:0", "--http=tcp:0:interface=127.0.0.1", f"--data-dir={directory}"]
            command = [sys.executable, "-c", PROGRAM, "run", *options]
            done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)
        assert done.returncode == 1, done.stderr
        [line] = done.stderr.splitlines()
        assert "HTTPChannel lacks _dataBuffer" in line
        assert "install twisted==" in line
