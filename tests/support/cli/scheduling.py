"""The real command against three simulated nodes, with flags that have schedules."""

import json
import shlex
import time
from datetime import UTC, datetime
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.cli.ramp_cluster import RampTestCase


def flag_with(percent=0, schedule=None, *, enabled=True):
    flag = {"enabled": enabled, "enabled_for": {"percent": percent}}
    return flag if schedule is None else {**flag, "schedule": schedule}


class ScheduleTestCase(RampTestCase):
    """`.shop.nav` is on at 0%. `nine` is 20 s ahead, and `ten` 40 s."""

    def setUp(self):
        super().setUp()
        self.patch(time, "time", self.cluster.parts(0).wall_clock)
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)
        self.nine = self.time_in(20)
        self.ten = self.time_in(40)

    def time_in(self, seconds):
        return datetime.fromtimestamp(round(time.time()) + seconds, UTC).isoformat()

    def run_past(self, text, seconds=1.0):
        self.cluster.run_for(datetime.fromisoformat(text).timestamp() + seconds - time.time())

    def command(self, line, status=0, author="ann"):
        """Return all that the command prints, once its write has spread."""
        self.environ["SUDO_USER"] = author
        found, out, err = self.run_(*shlex.split(line))
        assert found == status, out + err
        self.cluster.run_for(0.1)
        return out + err

    def refused(self, line, status=1):
        before = self.states()
        printed = self.command(line, status)
        assert self.states() == before
        return printed

    def file(self, document, name="prod.json"):
        (self.directory / name).write_text(json.dumps(document))
        return self.directory / name

    def flag(self, name="nav"):
        """Return a flag, on which all running nodes must agree."""
        first, *others = (state.value["shop"].get(name) for state in self.states())
        assert all(other == first for other in others)
        return first

    def schedule_both(self):
        self.command(f"flag .shop.nav 100% --from {self.nine} -m Winter")
        self.command(f"flag .shop.nav off --from {self.ten}")
