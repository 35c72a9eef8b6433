"""The metrics of this process, which come from /proc and the real clock."""

import os
import shutil
import tempfile
from pathlib import Path
from unittest import skipIf

from prometheus_client import ProcessCollector
from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.metrics.exposition import OwnProcess


class ProcessTests(SynchronousTestCase):
    """Against the collector of prometheus_client."""

    @skipIf("faketime" in os.environ.get("LD_PRELOAD", ""), "libfaketime does not shift the boot time in /proc/stat")
    def test_process_metrics_work_with_a_restricted_proc(self) -> None:
        """Show the start time without /proc/stat, which deploy/onevalue.service hides."""
        directory = Path(tempfile.mkdtemp(prefix="onevalue-"))
        self.addCleanup(shutil.rmtree, directory)
        (directory / "self").symlink_to("/proc/self")
        families = {family.name: family for family in OwnProcess(proc=str(directory), registry=None).collect()}
        assert {"process_resident_memory_bytes", "process_cpu_seconds", "process_open_fds"} <= set(families)
        [known] = [
            each for each in ProcessCollector(registry=None).collect() if each.name == "process_start_time_seconds"
        ]
        assert abs(families[known.name].samples[0].value - known.samples[0].value) < 2.0
