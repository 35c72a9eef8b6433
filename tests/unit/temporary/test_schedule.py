"""Test who takes a change back, and when."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.store.causal import Temporary
from onevalue.temporary.schedule import GRACE_S, Schedule

CHANGE = Temporary(("debug",), b"false", 1060.0, 60.0, 7, "web-2~x1")
HOSTS = ("web-1", "web-2", "web-3")


def turn_of(name, hosts=HOSTS, clock=1000.0):
    """Return after how many seconds a host takes the change back that it hears of now."""
    schedule = Schedule(name)
    schedule.hold([CHANGE], clock, 5.0)
    return schedule.next_turn(hosts) - 5.0


class ScheduleTests(SynchronousTestCase):
    """One change for a minute, which web-2 took."""

    def test_each_host_has_its_turn(self):
        """First the one that took the change, then all others by name."""
        assert [turn_of(name) for name in HOSTS] == [60 + GRACE_S, 60, 60 + 2 * GRACE_S]
        assert turn_of("web-3", ("web-3",)) == 60 + GRACE_S, "all others are gone"

    def test_a_wrong_clock_keeps_nothing_for_longer(self):
        """Take it back at once if the time is over by this clock."""
        assert turn_of("web-2", clock=-5e6) == 60
        assert turn_of("web-2", clock=1059.0) == 1
        assert turn_of("web-2", clock=9e9) == 0

    def test_what_is_still_there_is_due_again(self):
        """The disk may have failed."""
        schedule = Schedule("web-2")
        schedule.hold([CHANGE], 1000.0, 0.0)
        assert schedule.take_due(HOSTS, 59.0) == []
        assert schedule.take_due(HOSTS, 61.0) == [CHANGE]
        assert schedule.take_due(HOSTS, 61.0) == []
        assert schedule.next_turn(HOSTS) == 60 + GRACE_S
        schedule.hold([], 1000.0, 62.0)
        assert schedule.next_turn(HOSTS) is None

    def test_each_write_is_taken_back_by_itself(self):
        """Of two writes each has its author."""
        schedule, beside, other = Schedule("web-2"), CHANGE._replace(path=("x",)), CHANGE._replace(generation=8)
        schedule.hold([beside, other, CHANGE], 2000.0, 0.0)
        assert [schedule.take_due(HOSTS, 1.0) for _ in range(3)] == [[CHANGE, beside], [other], []]
