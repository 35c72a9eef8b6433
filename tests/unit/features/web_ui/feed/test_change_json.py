"""The live page's records of propagation times and recent events."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.features.web_ui.feed.change_json import DIFFERENCE_SIZE_MAX, DIFFERENCES_LISTED_MAX, serialize_change
from onevalue.features.web_ui.feed.poll_schedule import ASK_INTERVAL_S, ASK_PAUSE_S, ASK_SOON_S, PollSchedule
from onevalue.features.web_ui.feed.topics import (
    EVENTS_MAX,
    HISTORY_SENT_MAX,
    RESPONSE_TIME_MAX_S,
    TEXT_SHOWN_MAX,
    RecentEvents,
    RecentStates,
)
from onevalue.health.node_status import HostStatus
from onevalue.store.state import State
from onevalue.store.transition import Transition
from tests.support.features.page_node import PageNode
from tests.support.web.node import WebNode

ALL = ("n1", "n2", "n3")


def state(generation: int, value: object = 0, origin: str = "n1") -> State:
    return State(Generation(generation), value, origin, 12.5)


def tag(generation: int, digit: str = "0") -> str:
    return f"{generation}-{digit * 16}"


def listed(recent: RecentStates) -> list[dict[str, object]]:
    while recent.compare_one():
        pass
    return recent.serialize()


class PropagationTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.fleet = WebNode(serves=False).fleet
        self.changes = RecentStates(self.fleet)

    def report(self, name: str, tag: str, at: float, held_s: float | None = None) -> None:
        self.fleet.record(name, HostStatus(tag, held_s=held_s), at)

    def add(self, new: State, now: float, *, measured: bool = True) -> None:
        self.changes.add(new, now, measured=measured)

    def settle(self, present: tuple[str, ...], now: float = 13.0) -> bool:
        return self.changes.settle([name for name in present if name != "n1"], now)

    def replicator(self) -> list[object]:
        return [each["spread_s"] for each in self.changes.serialize()]

    def test_propagation_ends_when_the_last_present_member_has_the_change(self) -> None:
        first = state(1)
        self.add(first, 10.0)
        self.report("n2", first.tag, 10.5, 0.45)
        assert not self.settle(ALL)
        assert self.changes.pending
        self.report("n3", first.tag, 10.6, 0.35)
        assert self.settle(ALL)
        assert self.replicator() == [0.25]
        assert not self.changes.pending
        assert not self.settle(ALL)

    def test_a_member_that_reports_no_age_is_polled_again(self) -> None:
        self.add(state(1), 10.0)
        self.report("n2", state(1).tag, 10.5)
        assert not self.settle(("n1", "n2"))
        self.report("n2", state(1).tag, 12.5, 2.25)
        assert self.settle(("n1", "n2"))
        assert self.replicator() == [0.25]

    def test_a_superseded_change_is_not_measured(self) -> None:
        """Members report only their newest state."""
        for new in (state(1, 7), state(1, 8), state(2)):
            self.add(new, 10.0 + new.generation)
        assert not self.settle(("n1", "n2"))
        self.report("n2", state(2).tag, 12.5, 0.25)
        assert self.settle(("n1", "n2"))
        assert self.replicator() == [0.25, None, None]

    def test_the_origin_is_polled_too(self) -> None:
        """The local arrival time does not show when the change began."""
        written = state(1, origin="n2")
        self.add(written, 10.0)
        assert not self.settle(("n1", "n2"))
        assert self.changes.pending
        self.report("n2", written.tag, 10.5, 0.75)
        assert self.settle(("n1", "n2"))
        assert self.replicator() == [0.25]

    def test_an_unresponsive_member_is_not_awaited_indefinitely(self) -> None:
        self.add(state(1, origin="n2"), 10.0)
        self.report("n3", state(1, origin="n2").tag, 10.5, 0.4)
        self.report("n4", state(0).tag, 10.5, 50.0)
        end = 10.0 + RESPONSE_TIME_MAX_S
        assert not self.settle(ALL, end - 0.1)
        assert not self.settle((*ALL, "n4"), end)
        assert self.settle(ALL, end)
        assert not self.changes.pending
        assert self.replicator() == [None]

    def test_propagation_is_measured_from_the_first_member(self) -> None:
        self.add(state(1, origin="n2"), 10.0)
        self.report("n2", state(1).tag, 10.5, 0.75)
        self.report("n3", state(1).tag, 10.5, 0.6)
        self.settle(ALL)
        assert self.replicator() == [0.25]

    def test_a_failed_member_is_not_waited_for(self) -> None:
        self.add(state(1), 10.0)
        self.report("n2", state(1).tag, 10.1, 0.1)
        assert not self.settle(ALL)
        assert self.settle(("n1", "n2"))

    def test_a_change_without_an_open_page_is_not_measured(self) -> None:
        self.add(state(1), 10.0)
        self.report("n2", state(1).tag, 10.5, 0.25)
        assert self.settle(("n1", "n2"))
        self.add(state(2), 11.0)
        self.changes.clear()
        self.changes.remember([state(3), state(1), state(2)])
        assert not self.settle(("n1", "n2"))
        assert self.replicator() == [None, None, 0.25]

    def test_a_single_node_measures_nothing(self) -> None:
        self.add(state(1), 10.0)
        assert not self.settle(("n1",))

    def test_everything_is_bounded(self) -> None:
        last = HISTORY_SENT_MAX + 9
        for generation in range(1, last + 1):
            self.add(state(generation, {f"m{n}": f"{generation}" + "é" * 500 for n in range(99)}), float(generation))
        entries = listed(self.changes)
        assert (len(entries), entries[0]["generation"]) == (HISTORY_SENT_MAX, last)
        found = entries[0]["differences"]
        assert isinstance(found, list)
        assert (len(found), entries[0]["differences_count"]) == (DIFFERENCES_LISTED_MAX, 99)
        assert all(len(each["new"].encode()) <= DIFFERENCE_SIZE_MAX + len("…".encode()) for each in found)


class HistoryTests(SynchronousTestCase):
    def test_each_state_is_listed_with_its_diff(self) -> None:
        recent = RecentStates(WebNode(serves=False).fleet)
        recent.add(state(3, {"a": 1, "b": {"c": [1, 2]}}), 5.0, measured=False)
        recent.remember([state(3, {"a": 1, "b": {"c": [1, 2]}}), state(2, {"a": 1, "b": {"c": [2]}}), state(1, 7)])
        recent.explain(state(3, {"a": 1, "b": {"c": [1, 2]}}).changed(author="ann", message="why"))
        third, second, first = listed(recent)
        assert (third["author"], third["message"]) == ("ann", "why")
        assert third["differences"] == [{"path": ".b.c.0", "new": "1"}]
        assert second["differences"] == [{"path": ".", "old": "7", "new": '{"a":1,"b":{"c":[2]}}'}]
        assert first["differences"] == [{"path": ".", "new": "7"}]

    def test_long_strings_are_truncated_around_the_difference(self) -> None:
        recent = RecentStates(WebNode(serves=False).fleet)
        for generation, character in enumerate("ab", 1):
            recent.add(state(generation, "x" * 500 + character + "y" * 500), 5.0, measured=False)
        entries = listed(recent)[0]["differences"]
        assert isinstance(entries, list)
        [found] = entries
        for side, character in (("old", "a"), ("new", "b")):
            assert f"xx{character}yy" in found[side]
            assert len(found[side]) == DIFFERENCE_SIZE_MAX + 2


class PollTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.survey = PollSchedule()

    def test_there_is_no_poll_until_one_is_requested(self) -> None:
        assert self.survey.next_poll(3) is None

    def test_a_change_triggers_a_poll(self) -> None:
        for now in (100.0, 100.01):
            self.survey.want(now)
        assert self.survey.next_poll(3) == 100.0 + ASK_SOON_S
        self.survey.asked(100.02)
        self.survey.want(100.03)
        assert self.survey.next_poll(3) is None
        self.survey.ended(100.5, all_in_sync=True)
        assert self.survey.next_poll(3) == 100.02 + ASK_PAUSE_S

    def test_an_idle_cluster_is_polled_periodically(self) -> None:
        self.survey.want(100.0)
        self.survey.asked(100.0)
        self.survey.ended(100.1, all_in_sync=True)
        assert self.survey.next_poll(3) == 100.0 + ASK_INTERVAL_S
        self.survey.asked(110.0)
        self.survey.ended(110.1, all_in_sync=False)
        assert self.survey.next_poll(3) == 110.0 + ASK_PAUSE_S

    def test_a_single_node_does_not_poll(self) -> None:
        self.survey.want(100.0)
        assert self.survey.next_poll(1) is None


class MemberEventTests(SynchronousTestCase):
    def test_a_repeated_event_is_one_entry(self) -> None:
        ring = RecentEvents()
        for wall_time in (1.0, 2.0, 3.0):
            ring.add("refuted", "n2 refuted a suspicion", wall_time)
        ring.add("failed", "member failed: n2", 4.0)
        entries = [(each["kind"], each["times"], each["time"]) for each in ring.serialize()]
        assert entries == [("failed", 1, 4.0), ("refuted", 3, 3.0)]

    def test_it_is_bounded(self) -> None:
        ring = RecentEvents()
        for number in range(EVENTS_MAX + 5):
            ring.add("event", f"{number} " + "x" * 1000, 1.0)
        entries = ring.serialize()
        assert (len(entries), len(str(entries[0]["text"]))) == (EVENTS_MAX, TEXT_SHOWN_MAX)


class UnchangedValueTests(SynchronousTestCase):
    def setUp(self):
        self.node = PageNode({"on": True})

    def differences(self, *write, **query):
        before = self.node.store.current
        self.node.write(*write, **query)
        return serialize_change(Transition(before, self.node.store.current))["differences"]

    def test_a_change_of_a_ttl(self):
        self.node.write("PATCH", {"on": False}, author="ann", **{"for": 60})
        queries = ({"for": 600}, {"for": 9}, {})
        found = [self.differences("PATCH", {"on": False}, author="ann", **query) for query in queries]
        notes = ("override extended", "override", "override ended, value kept")
        assert found == [[{"path": ".on", "old": "false", "new": "false", "note": note}] for note in notes]

    def test_later_stages_and_the_promotion(self):
        self.node.write("PUT", {"id": "r", "on": ["n1"], "next": {"on": False}}, "/v1/rollout")
        change = [{"path": ".on", "old": "true", "new": "false"}]
        assert self.differences("PATCH", {"id": "r", "on": ["n2"]}, "/v1/rollout") == change
        assert self.differences("POST", {"id": "r"}, "/v1/rollout/promote") == change
