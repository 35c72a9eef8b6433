"""Force-leave, with and without prune, in virtual time."""

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import Status
from onevalue.gossip.serf.events import MemberLeave, MemberReap
from onevalue.gossip.settings import SerfSettings
from onevalue.gossip.wire.serf_messages import LeaveIntent, encode_serf
from tests.support.gossip.serf_net import SerfNet, deliver, make_serf, receive_alive, time_of

ALIVE, FAILED, LEAVING, LEFT = Status.ALIVE, Status.FAILED, Status.LEAVING, Status.LEFT
FORGOTTEN = None

RECEIVED_WITHIN_S = 5.0
"""By then, an intent and its refutation have reached all members."""

BACK_WITHIN_S = 120.0
"""Four reconnect intervals."""


@pytest.mark.slow
class ForceLeaveTests(SynchronousTestCase):
    def cluster(self, seed: int = 1) -> SerfNet:
        net = SerfNet(4, seed=seed)
        net.join_all()
        net.run(3.0)
        net.clear_events()
        return net

    def force(self, net: SerfNet, *, prune: bool, name: str = "n4") -> None:
        net.call("n1", lambda _, now: net.serfs["n1"].force_leave(name, prune=prune, now=now))
        net.run(RECEIVED_WITHIN_S)

    def seen(self, net: SerfNet, name: str = "n4") -> list[Status | None]:
        return [net.status(at, name) for at in ("n1", "n2", "n3")]

    def test_a_failed_member_is_marked_left_or_pruned(self) -> None:
        for prune, status in [(False, LEFT), (True, FORGOTTEN)]:
            net = self.cluster()
            net.crash("n4")
            net.run(40.0)
            assert self.seen(net) == [FAILED] * 3
            self.force(net, prune=prune)
            assert self.seen(net) == [status] * 3
            for at in ("n1", "n2", "n3"):
                assert len(net.emitted(at, MemberLeave)) == 1
                assert len(net.emitted(at, MemberReap)) == int(prune)

    def test_an_alive_member_refutes(self) -> None:
        for prune in (False, True):
            for unreachable_s in (0.0, 4.8):  # not long enough to fail
                net = self.cluster()
                net.pause("n4", unreachable_s)
                self.force(net, prune=prune)
                net.run(unreachable_s)
                assert self.seen(net) == [ALIVE] * 3, (prune, unreachable_s)
                net.run(60.0)
                assert self.seen(net) == [ALIVE] * 3, (prune, unreachable_s)
                assert not any(net.emitted(at, MemberReap) for at in net.names)

    def test_a_member_that_fails_later_is_marked_left_or_pruned_then(self) -> None:
        for prune, status in [(False, LEFT), (True, FORGOTTEN)]:
            net = self.cluster()
            net.crash("n4")
            self.force(net, prune=prune)
            assert self.seen(net) == [LEAVING] * 3
            net.run(40.0)
            assert self.seen(net) == [status] * 3

    def test_an_unknown_name_changes_nothing(self) -> None:
        net = self.cluster()
        self.force(net, prune=True, name="nobody")
        assert self.seen(net, "nobody") == [FORGOTTEN] * 3
        assert not any(net.emitted(at, MemberReap) for at in net.names)

    def test_a_restarted_member_is_alive(self) -> None:
        for prune in (False, True):
            net = self.cluster()
            net.crash("n4")
            net.run(40.0)
            self.force(net, prune=prune)
            net.begin(4)
            net.join("n4", "n2")
            net.run(RECEIVED_WITHIN_S)
            assert net.all_see(ALIVE, net.names), prune

    def test_a_joining_member_learns_that_it_was_force_left(self) -> None:
        for is_force_left in (True, False):
            serf = make_serf(1)
            serf.start(0.0)
            if is_force_left:
                deliver(serf, LeaveIntent(time_of(7), "n2"))
            while serf.broadcasts(3, 1300):
                pass  # gossip is retransmitted the usual number of times
            receive_alive(serf, "n2", 2)
            assert serf.broadcasts(3, 1300) == ([encode_serf(LeaveIntent(time_of(7), "n2"))] if is_force_left else [])

    @pytest.mark.slow
    def test_an_unreachable_member_is_alive_when_it_returns(self) -> None:
        """The member is partitioned, alone or with others, while n1 forces it to leave. Then either side dials.

        A push/pull brings the leave intent. If the member missed it, some nodes would list it as leaving indefinitely.
        """
        for side in (["n4"], ["n3", "n4"]):
            for prune in (False, True):
                for downtime_s in (60.0, 280.0, SerfSettings().recent_intent_timeout_s + 60.0):
                    self.check_return(side, downtime_s, prune=prune)

    def check_return(self, side: list[str], downtime_s: float, *, prune: bool) -> None:
        net = self.cluster()
        net.cut([name for name in net.names if name not in side], side)
        net.run(downtime_s)
        self.force(net, prune=prune)
        net.heal()
        assert net.run_until(lambda: net.all_see(ALIVE, net.names), BACK_WITHIN_S), (side, prune, downtime_s)
        net.run(60.0)
        assert net.all_see(ALIVE, net.names), (side, prune, downtime_s)
