"""Tests of the process that runs the seeds of a campaign."""

import subprocess
import sys

import pytest
from twisted.trial.unittest import SynchronousTestCase

SEED = 1002
"""A short run."""

PROGRAM = f"""
import gc
from onevalue.simulation.cluster import Cluster
from tests.simulation.campaign import prepare, simulate

prepare()
gc.disable()
assert simulate({SEED}).violation is None
print(sum(type(each) is Cluster for each in gc.get_objects()))
"""


class RunTests(SynchronousTestCase):
    @pytest.mark.slow
    def test_a_run_leaks_nothing(self) -> None:
        result = subprocess.run([sys.executable, "-c", PROGRAM], check=True, capture_output=True, text=True)
        assert result.stdout == "0\n"
