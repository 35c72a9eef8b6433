"""What a node sets for its process."""

import resource
import time
from unittest import skipIf

from twisted.internet.testing import MemoryReactorClock
from twisted.trial.unittest import SynchronousTestCase

from onevalue.node import process


class ProcessTests(SynchronousTestCase):
    def test_a_wall_clock_step_does_not_affect_the_reactor_clock(self) -> None:
        reactor, begun = MemoryReactorClock(), MemoryReactorClock()
        begun.callLater(1.0, int)
        for each in (reactor, begun):
            process.use_monotonic_clock(each)
        assert reactor.seconds is process.SINCE_BOOT
        assert begun.seconds() == 0.0

    @skipIf(not hasattr(time, "CLOCK_BOOTTIME"), reason="this system has no clock that counts suspended time")
    def test_the_clock_includes_suspended_time(self) -> None:
        assert getattr(process.SINCE_BOOT, "args", None) == (time.CLOCK_BOOTTIME,)
        assert process.SINCE_BOOT() <= process.SINCE_BOOT()

    def test_the_open_file_limit_is_raised_up_to_the_hard_limit(self) -> None:
        before = resource.getrlimit(resource.RLIMIT_NOFILE)
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, before)
        resource.setrlimit(resource.RLIMIT_NOFILE, (256, before[1]))
        for wanted in (300, 200):
            process.allow_open_files(wanted)
            assert process.open_files_max() == 300
        if before[1] != resource.RLIM_INFINITY:
            process.allow_open_files(before[1] + 1)
            assert process.open_files_max() == before[1]
