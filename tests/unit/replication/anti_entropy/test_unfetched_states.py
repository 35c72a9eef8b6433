"""Which members have a state that this node cannot fetch. tests/unit/web/test_fitness.py has whole clusters."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.replication.anti_entropy.unfetched_states import UNFETCHED_AFTER_S, UnfetchedStates


class UnfetchedStatesTests(SynchronousTestCase):
    def setUp(self):
        self.own = [b"old"]
        self.unfetched = UnfetchedStates(lambda: self.own)
        for name in ("a", "b"):
            self.unfetched.compared(name, b"new+tokens", 0.0)

    def holders(self):
        return self.unfetched.holders(UNFETCHED_AFTER_S)

    def test_an_exchange_gets_some_time(self):
        assert self.unfetched.holders(UNFETCHED_AFTER_S / 2) == set()

    def test_further_writes_do_not_restart_that_time(self):
        self.unfetched.compared("a", b"newer", UNFETCHED_AFTER_S)
        assert self.holders() == {"a", "b"}

    def test_a_state_may_arrive_in_any_way(self):
        self.own.append(b"new")
        assert self.holders() == set()

    def test_a_response_without_a_state_counts_only_before_a_failure(self):
        self.unfetched.failed("a")
        self.unfetched.received("a", has_state=False)
        self.unfetched.received("b", has_state=False)
        assert self.holders() == {"a"}

    def test_one_recovery_ends_the_wait_for_all_members(self):
        self.unfetched.failed("a")
        self.unfetched.received("a", has_state=True)
        assert self.holders() == set()

    def test_a_member_that_has_left_is_forgotten(self):
        self.unfetched.keep(["b"])
        assert self.holders() == {"b"}
