"""What a node sets for its process."""

import gc
import resource
import sys
import time

import pytest
from twisted.internet.testing import MemoryReactorClock
from twisted.python import log
from twisted.trial.unittest import SynchronousTestCase

from onevalue.node import process


class ProcessTests(SynchronousTestCase):
    """The clock, threads and the garbage collector."""

    def test_the_wall_clock_does_not_move_the_reactors(self) -> None:
        """Its time is monotonic from the start; calls that wait already keep the one that they were made with."""
        reactor, begun = MemoryReactorClock(), MemoryReactorClock()
        begun.callLater(1.0, int)
        for each in (reactor, begun):
            process.use_monotonic_clock(each)
        assert reactor.seconds is process.SINCE_BOOT
        assert begun.seconds() == 0.0

    @pytest.mark.skipif(not hasattr(time, "CLOCK_BOOTTIME"), reason="this system does not tell how long it slept")
    def test_the_clock_goes_on_while_the_host_is_suspended(self) -> None:
        """It is the one of the system that counts such time."""
        assert getattr(process.SINCE_BOOT, "args", None) == (time.CLOCK_BOOTTIME,)
        assert process.SINCE_BOOT() <= process.SINCE_BOOT()

    def test_more_files_may_be_open_up_to_the_hard_limit(self) -> None:
        """The soft limit rises to what is wanted, or to the hard one, and is never lowered."""
        before = resource.getrlimit(resource.RLIMIT_NOFILE)
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, before)
        resource.setrlimit(resource.RLIMIT_NOFILE, (256, before[1]))
        for wanted in (300, 200):
            process.allow_open_files(wanted)
            assert process.open_files_max() == 300
        if before[1] != resource.RLIM_INFINITY:
            process.allow_open_files(before[1] + 1)
            assert process.open_files_max() == before[1]

    def test_threads_yield_soon_and_what_stays_is_not_looked_at(self) -> None:
        """The settings are those that are named."""
        self.addCleanup(sys.setswitchinterval, sys.getswitchinterval())
        self.addCleanup(gc.set_threshold, *gc.get_threshold())
        self.addCleanup(gc.unfreeze)
        self.patch(log, "callWithLogger", log.callWithLogger)
        process.tune()
        assert abs(sys.getswitchinterval() - process.SWITCH_INTERVAL_S) < 1e-6
        assert gc.get_threshold() == process.GC_THRESHOLDS
        assert gc.get_freeze_count() > 0
        assert log.callWithLogger is process.call_plainly

    def test_an_error_at_one_socket_is_logged_and_does_not_stop_the_reactor(self) -> None:
        """As with Twisted's own function."""
        assert process.call_plainly("a socket", int, "ff", base=16) == 255
        assert process.call_plainly("a socket", int, "no number") is None
        assert len(self.flushLoggedErrors(ValueError)) == 1
