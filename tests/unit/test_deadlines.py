"""How `make deadlines` judges the times that tests record."""

import os
from pathlib import Path
from tempfile import NamedTemporaryFile

from twisted.trial.unittest import SynchronousTestCase

from tools.bench.deadlines import FILE_VARIABLE, Deadline, unmet, worst_times_s


class DeadlineTests(SynchronousTestCase):
    def setUp(self):
        self.records = Path(self.enterContext(NamedTemporaryFile()).name)
        self.patch(os, "environ", {**os.environ, FILE_VARIABLE: str(self.records)})

    def test_one_slow_time_misses_a_deadline(self):
        Deadline.SWITCH.record(Deadline.SWITCH.bound_s)
        for deadline in Deadline:
            deadline.record(deadline.bound_s / 2)
        assert unmet(worst_times_s(self.records)) == [Deadline.SWITCH]

    def test_a_deadline_without_a_time_is_not_met(self):
        assert unmet(worst_times_s(self.records)) == list(Deadline)
