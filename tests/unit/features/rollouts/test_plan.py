"""The hosts of each stage of a rollout, and when it is rolled back."""

from collections.abc import Generator, Mapping
from dataclasses import replace
from typing import Any

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.values import canonical, tag_of
from onevalue.features.rollouts.evidence import Evidence, GroupCount
from onevalue.features.rollouts.plan import (
    RESPONSE_AGE_MAX_S,
    RESPONSE_TIME_MAX_S,
    Begin,
    EmptyStageError,
    Finish,
    MemberResponses,
    Note,
    Observe,
    QueryMembers,
    RollBack,
    Step,
    plan,
    stages_of,
)
from onevalue.health.node_status import HostStatus
from onevalue.programs.reports import Report

HOSTS: Mapping[str, Mapping[str, str]] = {f"web-{n}": {"canary": "yes"} if n in {3, 7} else {} for n in range(1, 13)}
NEXT = {"release": "v1.3"}
NEXT_TAG = tag_of(canonical(dict(NEXT)))
HASH = "0" * 16


class StagesTests(SynchronousTestCase):
    def test_each_stage_keeps_the_hosts_of_the_one_before(self) -> None:
        first, second, third = stages_of(["canary=yes", "25%", "100%"], HOSTS, b"{}")
        assert first == ("web-3", "web-7")
        assert (len(second), set(first) < set(second)) == (3, True)
        assert third == tuple(sorted(HOSTS))

    def test_percentages_are_rounded_up(self) -> None:
        assert [len(stage) for stage in stages_of(["1%", "10%", "50%"], HOSTS, b"{}")] == [1, 2, 6]

    def test_a_stage_that_adds_no_host_is_left_out(self) -> None:
        assert stages_of(["web-1", "1%", "web-1", "nobody", "a=b"], HOSTS, b"{}") == [("web-1",)]

    def test_percentages_select_different_hosts_for_each_value(self) -> None:
        """The same hosts would get each bad value first."""
        assert len({stages_of(["1%"], HOSTS, b"%d" % value)[0] for value in range(20)}) > 3

    def test_the_first_stage_must_have_a_host(self) -> None:
        for text in ("nobody", "canary=no", "0%", "101%"):
            with pytest.raises(EmptyStageError, match="no available host matches"):
                stages_of([text, "100%"], HOSTS, b"{}")


def status(rollout="r1", works=None):
    return HostStatus(f"6-{HASH}", None, rollout=rollout, works=works)


class PlanTests(SynchronousTestCase):
    """`plan`, for three hosts in two stages. `a` has a program that reports."""

    def setUp(self) -> None:
        self.now = 100.0
        self.steps: Generator[Step, Any, None] = plan([["a"], ["a", "b", "c"]], ["a", "b", "c"], ["a"], "r1")
        assert next(self.steps) == Begin(("a",))

    def observe(self, problem: str | None = None) -> None:
        assert self.steps.send(None) == Observe()
        assert self.steps.send(problem) == QueryMembers()

    def respond(self, responses: Mapping[str, HostStatus], left: tuple[str, ...] = ()) -> Step:
        return self.steps.send(MemberResponses(self.now, responses, left))

    def test_a_rollout_that_works_ends_on_all_hosts(self) -> None:
        for expected in (Begin(("a", "b", "c")), Finish()):
            self.observe()
            assert self.respond({"a": status(works=True), "b": status(), "c": status()}) == expected

    def test_a_missing_response_is_not_success(self) -> None:
        held, old = status(), status("r0", works=True)
        for first, why in (
            (None, "a does not respond"),
            (old, "a does not have the new value"),
            (held, "a has not reported that it works with the new value"),
            (replace(held, report=Report(HASH, ok=True)), "a has not reported that it works with the new value"),
            (status(works=False), "a does not work with the new value"),
        ):
            self.setUp()
            self.observe()
            others = {"b": held, "c": held, **({} if first is None else {"a": first})}
            assert self.respond(others) == QueryMembers()
            self.now += RESPONSE_TIME_MAX_S
            assert self.respond(others) == RollBack(why)

    def test_nothing_is_written_while_other_hosts_are_unresponsive(self) -> None:
        """A kill switch may be used on the other side of a partition."""
        held = status(works=True)
        self.observe(problem="./healthy.sh failed with status 1")
        for _ in range(5):
            self.now += RESPONSE_TIME_MAX_S
            assert self.respond({"b": held}) == QueryMembers(("c",))
        assert self.respond({"a": held, "b": held, "c": held}) == RollBack("./healthy.sh failed with status 1")

    def test_hosts_may_respond_to_different_queries(self) -> None:
        """Any packet may get lost."""
        held = status(works=True)
        self.observe()
        assert self.respond({"a": held, "c": held}) == QueryMembers(("b",))
        self.now += RESPONSE_AGE_MAX_S
        assert self.respond({"b": held}) == Begin(("a", "b", "c"))

    def test_an_old_response_does_not_count(self) -> None:
        """The host may have been partitioned since, and have a kill switch."""
        held = status(works=True)
        self.observe()
        assert self.respond({"a": held, "c": held}) == QueryMembers(("b",))
        self.now += RESPONSE_AGE_MAX_S + 0.1
        assert self.respond({"a": held, "b": held}) == QueryMembers(("c",))

    def test_hosts_that_have_left_are_not_waited_for(self) -> None:
        held = status(works=True)
        self.observe()
        assert self.respond({"a": held}, ("b", "c")) == Begin(("a", "b", "c"))


def counted(running, proven, *, is_required=True, stage_size=1):
    return Evidence(stage_size, groups=[GroupCount("id", "api", is_required, running, proven)])


NO_PROGRAMS = Evidence(1)


class ProofTests(SynchronousTestCase):
    """`plan`, for two hosts in two stages of 60 s."""

    def begin(self, reporting=(), unchecked_every_s=60):
        self.now = 100.0
        self.steps = plan([["a"], ["a", "b"]], ["a", "b"], reporting, "r1", unchecked_every_s)
        next(self.steps)
        self.observe()

    def observe(self):
        assert [next(self.steps), next(self.steps)] == [Observe(), QueryMembers()]

    def respond(self, hosts="ab", **evidence):
        statuses = dict.fromkeys(hosts, status(works=True))
        return self.steps.send(MemberResponses(self.now, statuses, (), evidence))

    def test_half_of_a_group_prove_the_value(self):
        self.begin()
        assert self.respond(a=counted(5, 2), b=NO_PROGRAMS).missing_proof
        assert self.respond(a=counted(4, 2), b=NO_PROGRAMS) == Begin(("a", "b"))

    def test_a_group_is_summed_over_the_members(self):
        self.begin()
        assert self.respond(a=counted(0, 0), b=counted(1, 1, is_required=False)) == Begin(("a", "b"))

    def test_an_emptied_stage_is_rolled_back_after_three_times_every(self):
        self.begin()
        for waited_s in (0, 119):
            self.now += waited_s
            assert self.respond(a=counted(0, 0), b=NO_PROGRAMS) == QueryMembers((), "api has left the stage")
        self.now += 1
        step = self.respond(a=counted(0, 0), b=NO_PROGRAMS)
        assert step == RollBack("nothing proved the new value: api has left the stage")

    def test_a_lost_or_outdated_response_is_no_proof(self):
        for of_b in ({}, {"b": Evidence(0)}):
            self.begin()
            assert self.respond(a=counted(1, 1), **of_b) == QueryMembers((), "b has not reported on its programs")

    def test_only_a_later_stage_passes_without_programs(self):
        self.begin()
        assert self.respond(a=NO_PROGRAMS, b=NO_PROGRAMS).missing_proof
        assert self.respond(a=counted(1, 1), b=NO_PROGRAMS) == Begin(("a", "b"))
        self.observe()
        assert self.respond(a=Evidence(2), b=Evidence(2)) == Finish()

    def test_checks_and_reports_decide_an_inconclusive_stage_at_once(self):
        for arguments in ({"unchecked_every_s": None}, {"reporting": ["a"]}):
            self.begin(**arguments)
            assert isinstance(self.respond(a=counted(0, 0), b=NO_PROGRAMS), Note)
            assert next(self.steps) == Begin(("a", "b"))

    def test_harm_outweighs_a_check(self):
        self.begin(unchecked_every_s=None)
        assert self.respond(a=counted(1, 1), b=Evidence(1, "api has restarted")) == RollBack("api has restarted")

    def test_a_host_that_misses_some_queries_does_not_end_the_wait(self):
        self.begin()
        for _ in range(5):
            self.respond(a=counted(1, 0), b=NO_PROGRAMS)
            self.now += RESPONSE_AGE_MAX_S + 1
            assert self.respond("b", b=NO_PROGRAMS) == QueryMembers()
        assert self.respond(a=counted(1, 1), b=NO_PROGRAMS) == Begin(("a", "b"))
