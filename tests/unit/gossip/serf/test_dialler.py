"""The `Dialler`: join addresses are dialled until they lead to an alive member."""

from random import Random

import pytest
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import ConfigError
from onevalue.common.types import Address
from onevalue.gossip.serf.join_addresses import (
    ADDRESSES_PER_TARGET_MAX,
    ATTEMPTS_MAX,
    REFRESH_DIALS_MAX,
    REFRESH_NODES_MAX,
    TARGETS_MAX,
    Dialler,
)
from onevalue.gossip.settings import SerfSettings
from tests.support.seeds import given

OWN: Address = ("10.0.0.1", 7946)
A: Address = ("10.0.0.2", 7946)
B: Address = ("10.0.0.3", 7946)


def _dialler(*targets: str) -> Dialler:
    return Dialler(targets, SerfSettings(), [OWN], rng=Random(1))


class DiallerTests(SynchronousTestCase):
    def _attempt(self, dialler: Dialler, text: str, addresses: list[Address], now: float) -> list[Address]:
        assert text in dialler.due(now)
        dialled = dialler.resolved(text, addresses)
        dialler.over(text, now)
        return dialled

    def test_a_repeated_target_is_dialled_immediately_and_once(self) -> None:
        dialler = _dialler("a", "b", "a")
        assert dialler.due(0.0) == ["a", "b"]
        assert dialler.due(1000.0) == []
        assert dialler.next_deadline() is None

    def test_a_name_keeps_all_its_addresses_through_a_dns_outage(self) -> None:
        dialler = _dialler("all.example", "10.0.0.2")
        self._attempt(dialler, "all.example", [OWN, A, B], 0.0)
        self._attempt(dialler, "all.example", [], 1000.0)
        assert dialler.names() == {"all.example": (OWN, A, B)}

    def test_a_name_that_leads_to_an_alias_of_this_node_is_not_dialled(self) -> None:
        dialler = Dialler(["own.example"], SerfSettings(), [OWN], rng=Random(1), is_alias=lambda address: address == A)
        assert self._attempt(dialler, "own.example", [OWN, A], 0.0) == []
        assert dialler.leads_only_to_self
        assert self._attempt(dialler, "own.example", [A, B], 1000.0) == [B]

    def test_a_numeric_join_address_is_never_taken_for_an_alias(self) -> None:
        dialler = Dialler(["10.0.0.2"], SerfSettings(), [OWN], rng=Random(1), is_alias=lambda _: True)
        assert self._attempt(dialler, "10.0.0.2", [A], 0.0) == [A]

    def test_concurrent_dials_are_bounded(self) -> None:
        addresses = [f"n{index}" for index in range(ATTEMPTS_MAX + 2)]
        dialler = _dialler(*addresses)
        assert dialler.due(0.0) == addresses[:ATTEMPTS_MAX]
        assert (dialler.due(1.0), dialler.next_deadline()) == ([], None)
        dialler.over("n3", 1.0)
        assert dialler.due(1.0) == [addresses[ATTEMPTS_MAX]]
        assert dialler.next_deadline() is None

    def test_backoff_doubles_from_250_ms_to_30_s(self) -> None:
        """A node that is alone dials every 3 s, since it may have lost its network."""
        for others, longest in [([B], [4.0, 8.0, 16.0, 30.0, 30.0, 30.0]), ([], [3.0] * 6)]:
            dialler, now, pauses = _dialler("a"), 0.0, []
            dialler.observe(others, now)
            for _ in range(10):
                self._attempt(dialler, "a", [A], now)
                deadline = dialler.next_deadline()
                assert deadline is not None
                assert dialler.due(deadline - 0.01) == []
                pauses.append(deadline - now)
                now = deadline
            assert pauses == [0.25, 0.5, 1.0, 2.0, *longest]

    def test_a_node_that_has_moved_dials_at_once(self) -> None:
        dialler = _dialler("a")
        for now in (0.0, 100.0, 200.0):
            self._attempt(dialler, "a", [A], now)
        dialler.moved(B, 200.1)
        assert self._attempt(dialler, "a", [OWN, B], 200.1) == [OWN]
        assert dialler.next_deadline() == 200.1 + 0.25

    def test_the_address_of_an_alive_member_is_not_dialled(self) -> None:
        dialler = _dialler(B[0])
        for now in (0.0, 10.0, 20.0):
            self._attempt(dialler, B[0], [B], now)
        dialler.observe([B], 21.0)
        assert dialler.next_deadline() is None
        assert dialler.due(1000.0) == []
        dialler.observe([], 1000.0)
        assert dialler.next_deadline() == 1000.25
        assert dialler.due(1000.25) == [B[0]]

    def test_only_names_are_refreshed(self) -> None:
        numeric = ("10.0.0.2:7000", "fd00::2", "[fd00::2]", "[fd00::2]:7000")
        dialler = _dialler("web", "web.example:7000", *numeric)
        for text in dialler.due(0.0):
            dialler.resolved(text, [A])
            dialler.over(text, 0.0)
        dialler.observe([A], 0.0)
        assert dialler.due(30.0) == ["web", "web.example:7000"]

    def _joined(self, members: list[Address]) -> Dialler:
        dialler = _dialler("all")
        self._attempt(dialler, "all", members, 0.0)
        dialler.observe(members, 0.0)
        return dialler

    def test_a_name_is_refreshed_and_its_other_addresses_are_dialled(self) -> None:
        """They may be a second cluster that formed during a partition. Members are not dialled."""
        dialler = self._joined([A])
        for now in (30.0, 60.0, 90.0):
            dialler.observe([A], now - 1)  # membership changes must not postpone the refresh
            assert dialler.next_deadline() == now
            assert self._attempt(dialler, "all", [OWN, A, B], now) == [B]
        dialler.observe([A, B], 91.0)
        assert self._attempt(dialler, "all", [OWN, A, B], 120.0) == []
        dialler.observe([], 121.0)
        assert dialler.next_deadline() == 121.25

    def test_a_failed_refresh_keeps_the_name_satisfied(self) -> None:
        dialler = self._joined([A])
        assert self._attempt(dialler, "all", [], 30.0) == []
        assert (dialler.is_satisfied("all"), dialler.next_deadline()) == (True, 60.0)

    def test_a_name_that_has_moved_away_from_all_members_is_retried_quickly(self) -> None:
        dialler = self._joined([A])
        assert self._attempt(dialler, "all", [B], 30.0) == [B]
        assert dialler.next_deadline() == 30.25

    def test_dead_addresses_do_not_hide_a_live_one(self) -> None:
        found = [*(("10.1.0.1", port) for port in range(1, 100)), B]
        for dialler, members, bound in (
            (_dialler("all"), [], ADDRESSES_PER_TARGET_MAX),
            (self._joined([A]), [A], REFRESH_DIALS_MAX),
        ):
            attempts = [self._attempt(dialler, "all", [*found, *members], 30.0 * n) for n in range(1, 500)]
            assert {len(each) for each in attempts} == {bound}
            assert any(B in each for each in attempts)

    def test_few_nodes_of_a_large_cluster_refresh_in_each_interval(self) -> None:
        """One node over 2000 intervals refreshes as often as 2000 nodes do in one interval."""
        members = [("10.1.0.1", port) for port in range(1, 2000)]
        dialler, refreshes = self._joined(members), 0
        for now in range(30, 30 * 2001, 30):
            assert dialler.next_deadline() == now
            if dialler.due(now):
                refreshes += 1
                assert dialler.resolved("all", [*members, B]) == [B]
                dialler.over("all", now)
                dialler.observe(members, now)
        assert 1 <= refreshes <= 3 * REFRESH_NODES_MAX

    def test_an_alive_member_at_another_address_does_not_count(self) -> None:
        dialler = _dialler("a")
        self._attempt(dialler, "a", [A], 0.0)
        dialler.observe([B], 0.1)
        assert dialler.next_deadline() == 0.25

    def test_this_node_is_never_dialled(self) -> None:
        dialler = _dialler("self", "both")
        dialler.due(0.0)
        assert dialler.resolved("self", [OWN]) == []
        assert dialler.resolved("both", [OWN, A, A]) == [A]

    def test_a_name_that_led_only_to_this_node_is_looked_up_again(self) -> None:
        dialler = _dialler("all")
        assert self._attempt(dialler, "all", [OWN], 0.0) == []
        assert self._attempt(dialler, "all", [OWN, B], 0.25) == [B]

    def test_the_first_round_is_done_when_each_target_was_tried_or_is_this_node(self) -> None:
        assert _dialler().first_round_done
        dialler = _dialler("self", "nowhere", "a")
        dialler.due(0.0)
        for text, addresses in [("nowhere", []), ("self", [OWN]), ("a", [A])]:
            assert not dialler.first_round_done
            dialler.resolved(text, addresses)
            if text != "self":
                dialler.over(text, 1.0)
        assert dialler.first_round_done

    def test_it_detects_that_all_targets_are_this_node(self) -> None:
        assert _dialler().leads_only_to_self
        dialler = _dialler("self", "x")
        dialler.due(0.0)
        for addresses, alone in [([], False), ([A], False), ([OWN], True)]:
            dialler.resolved("self", [OWN])
            dialler.resolved("x", addresses)
            assert dialler.leads_only_to_self is alone, addresses

    def test_targets_and_their_addresses_are_bounded(self) -> None:
        with pytest.raises(ConfigError, match=str(TARGETS_MAX)):
            _dialler(*(str(index) for index in range(TARGETS_MAX + 1)))
        dialler = _dialler("a")
        found = [(f"10.1.{index // 256}.{index % 256}", 7946) for index in range(1000)]
        assert len(self._attempt(dialler, "a", found, 0.0)) == ADDRESSES_PER_TARGET_MAX

    def test_a_peer_is_dialled_until_the_backoff_reaches_its_maximum(self) -> None:
        dialler, now, dialled = Dialler(["a"], SerfSettings(), [OWN], {"n2/x": A}, rng=Random(1)), 0.0, []
        while (deadline := dialler.next_deadline()) is not None and now < 1000.0:
            now = max(now, deadline)
            for text in dialler.due(now):
                dialled.append(text)
                dialler.over(text, now)
        assert dialled.count("n2/x") == 8
        assert dialled.count("a") > 30
        assert not dialler.leads_only_to_self

    def test_a_peer_that_was_seen_alive_needs_no_dialling(self) -> None:
        dialler = Dialler([], SerfSettings(), [OWN], {"n2/x": A, "n3/x": B}, rng=Random(1))
        dialler.observe([B], 0.0)
        assert dialler.due(0.0) == ["n2/x"]
        dialler.over("n2/x", 0.1)
        assert dialler.first_round_done
        dialler.observe([], 1.0)
        assert dialler.next_deadline() is None

    def test_each_peer_with_an_alive_member_is_dialled_once(self) -> None:
        """Try each peer once: it may be in another part of a cluster that restarts."""
        dialler = Dialler([], SerfSettings(), [OWN], {"n2/x": A}, rng=Random(1))
        dialler.observe([B], 0.0)
        assert dialler.due(0.0) == ["n2/x"]
        dialler.over("n2/x", 0.1)
        assert (dialler.next_deadline(), dialler.first_round_done) == (None, True)

    def test_peers_fill_the_slots_left_by_join_addresses(self) -> None:
        peers = {f"n{index}/x": ("10.1.0.1", index) for index in range(1, 2 * TARGETS_MAX)}
        dialler, dialled, now = Dialler(["a"], SerfSettings(), [OWN], peers, rng=Random(1)), [], 0.0
        dialler.observe([A], 0.0)
        while found := dialler.due(now):
            assert len(found) <= ATTEMPTS_MAX
            dialled += found
            for text in found:
                dialler.over(text, now)
        assert dialled[:2] == ["a", "n1/x"]
        assert len(dialled) == TARGETS_MAX

    def test_a_peer_at_the_address_of_this_node_is_not_dialled(self) -> None:
        """Skip it: this node had that name before."""
        dialler = Dialler([], SerfSettings(), [OWN], {"old/x": OWN}, rng=Random(1))
        assert (dialler.due(0.0), dialler.first_round_done, dialler.leads_only_to_self) == ([], True, True)

    @given(st.lists(st.tuples(st.sampled_from(["due", "over", "seen", "lost"]), st.floats(0, 100)), max_size=40))
    def test_a_target_without_a_member_is_always_retried(self, steps: list[tuple[str, float]]) -> None:
        dialler, running = _dialler("a"), False
        for step, now in steps:
            if step == "due":
                running = running or dialler.due(now) == ["a"]
                dialler.resolved("a", [A])
            elif step == "over" and running:
                dialler.over("a", now)
                running = False
            else:
                dialler.observe([A] if step == "seen" else [], now)
        dialler.observe([], 100.0)
        if running:
            dialler.over("a", 100.0)
        deadline = dialler.next_deadline()
        assert deadline is not None
        assert deadline <= 130.0
