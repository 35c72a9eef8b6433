"""Stale switches in /v1/status."""

import json
from typing import Any

from twisted.internet.defer import Deferred, ensureDeferred
from twisted.trial.unittest import SynchronousTestCase

from onevalue.health.document.stale_switches import STALE_AGE_MAX_S, STALE_AGE_MIN_S
from onevalue.store.state import context_of
from onevalue.web.views.stale_switches import READ_TIME_MAX_S, WRITES_READ_MAX
from tests.support.store.journals import MemoryJournal
from tests.support.web.node import WALL_TIME_S, WebNode


class HangingJournal(MemoryJournal):
    def __init__(self) -> None:
        super().__init__()
        self.hangs = False
        self.readings = 0

    def read(self, reading: Any) -> Deferred[Any]:
        self.readings += 1
        return Deferred() if self.hangs else super().read(reading)


class StaleSwitchTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.journal = HangingJournal()
        self.node = WebNode(self.journal)

    def write(self, value: Any, query: str = "", **headers: str) -> None:
        self.later(1)
        response = self.node.request("PUT", f"/v1/value{query}", json.dumps(value).encode(), headers)
        assert response.status == 200, response.body

    def listed(self) -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = self.node.get("/v1/status").json["left_off"]
        return found

    def paths(self) -> list[str]:
        return [each["path"] for each in self.listed()]

    def later(self, seconds: float) -> None:
        self.node.clock.advance(seconds)

    def test_a_switch_is_named_from_the_third_day_to_the_thirtieth(self) -> None:
        self.write({"checkout": True, "new": False})
        self.write({"checkout": False, "new": False}, "?message=INC-412")
        self.later(STALE_AGE_MIN_S - 1)
        assert self.listed() == []
        self.later(1)
        [listed] = self.listed()
        assert (listed["path"], listed["names"], listed["time"]) == (".checkout", ["checkout"], WALL_TIME_S + 2)
        assert (listed["origin"], listed["message"], listed["generation"]) == ("n1", "INC-412", 2)
        self.later(STALE_AGE_MAX_S - STALE_AGE_MIN_S)
        assert self.listed() == []

    def test_an_entry_of_browser_flags_is_not_a_switch(self) -> None:
        self.write({"nav": True, "browser_flags": {"nav": True}})
        self.write({"nav": False, "browser_flags": {"nav": False}})
        self.later(STALE_AGE_MIN_S)
        assert self.paths() == [".nav"]

    def test_only_previously_true_values_count(self) -> None:
        self.write({"a": {"b.c d": True, "deep": {"on": True, "rest": 1}}, "n": 1, "gone": True, "back": True})
        self.write({"a": {"b.c d": True, "deep": {"on": True, "rest": 1}}, "n": 1})
        self.write({"a": {"b.c d": False, "deep": {"on": False, "rest": 1}}, "n": False, "back": False, "new": False})
        self.later(STALE_AGE_MIN_S)
        assert self.paths() == ['.a."b.c d"', ".a.deep.on"]

    def test_a_switch_that_is_on_again_is_not_named(self) -> None:
        on = {"a": True, "b": True, "c": True}
        self.write(on)
        self.write({"a": False, "b": False, "c": False})
        self.later(STALE_AGE_MIN_S)
        assert self.paths() == [".a", ".b", ".c"]
        self.write({"a": True, "b": False, "c": False})
        assert self.paths() == [".b", ".c"]
        self.write({"a": True, "b": False})
        assert self.paths() == [".b"]
        body = json.dumps({"id": "r1", "on": ["n1"], "next": on}).encode()
        assert self.node.request("PUT", "/v1/rollout", body).status == 200
        assert self.paths() == []

    def test_an_override_is_not_listed(self) -> None:
        self.write({"checkout": True, "debug": False})
        self.write({"checkout": False, "debug": False}, f"?for={STALE_AGE_MIN_S + 10}")
        self.later(STALE_AGE_MIN_S)
        assert self.listed() == []

    def test_an_expired_override_is_not_listed(self) -> None:
        self.write({"debug": False})
        self.write({"debug": True}, "?for=3600")
        self.later(3600)
        context = self.node.context
        self.successResultOf(ensureDeferred(context.writer.expire(*context_of(context.store.current).timers)))
        assert context.store.current.value == {"debug": False}
        self.later(STALE_AGE_MIN_S)
        assert self.listed() == []

    def test_the_value_itself_may_be_the_switch(self) -> None:
        self.write(True)  # that is the value
        self.write(False)
        self.later(STALE_AGE_MIN_S)
        assert self.paths() == ["."]

    def test_the_history_is_read_once_per_write(self) -> None:
        names = [f"s{number}" for number in range(WRITES_READ_MAX + 1)]
        value = dict.fromkeys(names, True)
        self.write(value)
        for name in names:
            value[name] = False
            self.write(value)
        self.later(STALE_AGE_MIN_S)
        assert self.paths() == [f".{name}" for name in reversed(names)]
        assert self.journal.readings == 2
        assert len(self.listed()) == len(names)
        assert self.journal.readings == 2

    def test_a_hung_disk_does_not_block_the_status(self) -> None:
        self.write({"checkout": True})
        self.write({"checkout": False})
        self.later(STALE_AGE_MIN_S)
        self.journal.hangs = True
        pending = self.node.start_request("GET", "/v1/status")
        self.later(READ_TIME_MAX_S)
        [response] = pending.take_responses()
        assert (response.status, response.json["left_off"]) == (200, [])
        self.journal.hangs = False
        assert self.paths() == [".checkout"]

    def test_a_switch_that_was_thrown_again_between_two_requests_starts_over(self) -> None:
        for _ in range(2):
            self.write({"shop": {"checkout": True}})
            self.write({"shop": {"checkout": False}})
            assert self.paths() == []
            self.later(STALE_AGE_MIN_S)
            assert self.paths() == [".shop.checkout"]

    def test_a_switch_goes_with_its_group(self) -> None:
        self.write({"shop": {"checkout": True}})
        self.write({"shop": {"checkout": False}})
        self.later(STALE_AGE_MIN_S)
        assert self.paths() == [".shop.checkout"]
        self.write({"shop": False})
        assert self.paths() == []
