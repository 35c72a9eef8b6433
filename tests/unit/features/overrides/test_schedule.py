"""Test which host expires a timer, and when."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.overrides.schedule import GRACE_S, Schedule
from onevalue.store.crdt.stamps import Timer

TIMER = Timer(7, "web-2~x1", 1060.0, 60.0)
DUE = {TIMER: 60.0}
HOSTS = ("web-1", "web-2", "web-3")


class ScheduleTests(SynchronousTestCase):
    """A timer of one minute, written at web-2."""

    def test_each_host_has_its_turn(self):
        """The writer comes first, then the others by name."""
        assert [Schedule(name).next_turn(DUE, HOSTS) for name in HOSTS] == [60 + GRACE_S, 60, 60 + 2 * GRACE_S]
        assert Schedule("web-3").next_turn(DUE, ["web-3"]) == 60 + GRACE_S, "all others are gone"

    def test_a_timer_that_remains_is_retried(self):
        schedule = Schedule("web-2")
        assert schedule.take_due(DUE, HOSTS, 59.0) == []
        assert schedule.take_due(DUE, HOSTS, 61.0) == [TIMER]
        assert schedule.take_due(DUE, HOSTS, 61.0) == []
        assert schedule.next_turn(DUE, HOSTS) == 61 + GRACE_S
        assert schedule.next_turn({}, HOSTS) is None
