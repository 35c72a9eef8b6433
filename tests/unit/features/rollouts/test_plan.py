"""The hosts of each stage of a rollout, and when it is rolled back."""

from collections.abc import Generator, Mapping
from dataclasses import replace
from typing import Any

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.values import canonical, tag_of
from onevalue.features.rollouts.plan import (
    RESPONSE_AGE_MAX_S,
    RESPONSE_TIME_MAX_S,
    Begin,
    Finish,
    MemberResponses,
    Observe,
    QueryMembers,
    RollBack,
    Step,
    plan,
)
from onevalue.features.rollouts.selections import EmptyStageError, Selection, stages_of, with_small_start
from onevalue.health.node_status import HostStatus
from onevalue.programs.reports.records import Report

HOSTS: Mapping[str, Mapping[str, str]] = {f"web-{n}": {"canary": "yes"} if n in {3, 7} else {} for n in range(1, 13)}
NEXT = {"release": "v1.3"}
NEXT_TAG = tag_of(canonical(dict(NEXT)))
HASH = "0" * 16


def hosts_of(*arguments):
    return [stage.on for stage in stages_of(*arguments)]


class StagesTests(SynchronousTestCase):
    def test_a_stage_that_adds_only_replicas_is_kept(self) -> None:
        for size, shares in ((1, [1]), (2, [0.5, 1]), (9, [0.1, 0.5, 1])):
            assert [stage.share for stage in stages_of(["10%", "50%", "100%"], {"m1": {}}, b"", [size])] == shares

    def test_only_tags_and_names_take_remote_programs_along(self) -> None:
        assert stages_of(["canary=yes", "50%"], HOSTS, b"")[-1].named == {"web-3", "web-7"}

    def test_a_paced_token_begins_with_a_quarter_of_the_replicas(self) -> None:
        stages = stages_of(["100%"], {"m1": {}}, b"", [9])
        assert [stage.share for stage in with_small_start(stages, [9])] == [0.25, 1]

    def test_each_stage_keeps_the_hosts_of_the_one_before(self) -> None:
        first, second, third = hosts_of(["canary=yes", "25%", "100%"], HOSTS, b"{}")
        assert first == ("web-3", "web-7")
        assert (len(second), set(first) < set(second)) == (3, True)
        assert third == tuple(sorted(HOSTS))

    def test_percentages_are_rounded_up(self) -> None:
        assert [len(stage) for stage in hosts_of(["1%", "10%", "50%"], HOSTS, b"{}")] == [1, 2, 6]

    def test_a_stage_that_adds_no_host_is_left_out(self) -> None:
        assert hosts_of(["web-1", "1%", "web-1", "nobody", "a=b"], HOSTS, b"{}") == [("web-1",)]

    def test_percentages_select_different_hosts_for_each_value(self) -> None:
        """The same hosts would get each bad value first."""
        assert len({hosts_of(["1%"], HOSTS, b"%d" % value)[0] for value in range(20)}) > 3

    def test_the_first_stage_must_have_a_host(self) -> None:
        for text in ("nobody", "canary=no", "0%", "101%"):
            with pytest.raises(EmptyStageError, match="no available node matches"):
                hosts_of([text, "100%"], HOSTS, b"{}")


def status(rollout="r1", works=None):
    return HostStatus(f"6-{HASH}", None, rollout=rollout, works=works)


class PlanTests(SynchronousTestCase):
    """`plan`, for three hosts in two stages. `a` has a program that reports."""

    def setUp(self) -> None:
        self.now = 100.0
        self.steps: Generator[Step, Any] = plan(
            [Selection(("a",)), Selection(("a", "b", "c"))], ["a", "b", "c"], ["a"], "r1", 60
        )
        assert next(self.steps) == Begin(Selection(("a",)))

    def observe(self) -> None:
        assert self.steps.send(None) == Observe()
        assert self.steps.send(None) == QueryMembers()

    def respond(self, responses: Mapping[str, HostStatus], left: tuple[str, ...] = ()) -> Step:
        return self.steps.send(MemberResponses(self.now, responses, left))

    def test_a_rollout_that_works_ends_on_all_hosts(self) -> None:
        for expected in (Begin(Selection(("a", "b", "c"))), Finish()):
            self.observe()
            assert self.respond({"a": status(works=True), "b": status(), "c": status()}) == expected

    def test_a_missing_response_is_not_success(self) -> None:
        held, old = status(), status("r0", works=True)
        for first, why in (
            (old, "a does not have the new value"),
            (held, "a has not reported that it works with the new value"),
            (replace(held, report=Report(HASH, ok=True)), "a has not reported that it works with the new value"),
            (status(works=False), "a does not work with the new value"),
        ):
            self.setUp()
            self.observe()
            others = {"b": held, "c": held, "a": first}
            assert self.respond(others) == QueryMembers()
            self.now += RESPONSE_TIME_MAX_S
            assert self.respond(others) == RollBack(why)

    def test_no_stage_begins_while_other_hosts_are_unresponsive(self) -> None:
        """A kill switch may be used on the other side of a partition."""
        held = status(works=True)
        self.observe()
        for _ in range(5):
            self.now += RESPONSE_TIME_MAX_S
            assert self.respond({"b": held}) == QueryMembers(("c",))
        assert self.respond({"a": held, "b": held, "c": held}) == Begin(Selection(("a", "b", "c")))

    def test_hosts_may_respond_to_different_queries(self) -> None:
        """Any packet may get lost."""
        held = status(works=True)
        self.observe()
        assert self.respond({"a": held, "c": held}) == QueryMembers(("b",))
        self.now += RESPONSE_AGE_MAX_S
        assert self.respond({"b": held}) == Begin(Selection(("a", "b", "c")))

    def test_an_old_response_does_not_count(self) -> None:
        """The host may have been partitioned since, and have a kill switch."""
        held = status(works=True)
        self.observe()
        assert self.respond({"a": held, "c": held}) == QueryMembers(("b",))
        self.now += RESPONSE_AGE_MAX_S + 0.1
        assert self.respond({"a": held, "b": held}) == QueryMembers(("c",))

    def test_hosts_that_have_left_are_skipped(self) -> None:
        held = status(works=True)
        self.observe()
        assert self.respond({"a": held, "c": held}, ("b",)) == Begin(Selection(("a", "c")))

    def test_a_stage_without_proof_ends_after_ten_times_every(self) -> None:
        responses = dict.fromkeys("abc", status(works=True))
        self.observe()
        for waited_s in (0, 539):
            assert self.steps.send(MemberResponses(waited_s, responses, (), "api is down")) == QueryMembers()
        step = self.steps.send(MemberResponses(540, responses, (), "api is down"))
        assert step == RollBack("nothing proved the new value: api is down")

    def test_a_host_of_the_stage_is_awaited_for_as_long_as_the_programs(self) -> None:
        responses = dict.fromkeys("bc", status())
        self.observe()
        for waited_s in (0, 539):
            assert self.steps.send(MemberResponses(waited_s, responses)) == QueryMembers()
        assert self.steps.send(MemberResponses(540, responses)) == RollBack("a does not respond")
