"""Test what `set` and `undo` do to TTLs, and what they say about it."""

import json
import re
import shlex
import time

from onevalue.common.types import Generation
from onevalue.document.paths import patched
from onevalue.store.crdt.local_writes import Intent, apply_write
from onevalue.store.state import State, context_of
from onevalue.store.store import Source
from tests.support.cli.command_in_memory import CommandTestCase, json_response
from tests.support.client.scripted_node import state_json
from tests.support.web.node import WALL_TIME_S, WebNode

JSON = {"Content-Type": "application/json"}


class TtlTestCase(CommandTestCase):
    """A node that expires overrides, in virtual time."""

    def setUp(self) -> None:
        super().setUp()
        self.node = WebNode(state=State(Generation(0), 42)).start_features()
        self.ok("set", '{"x": "original", "log": {"level": {"app": 1, "db": 1}}}')

    def ok(self, *words: str) -> str:
        status, _, err = self.run_(*words)
        assert status == 0, err
        return err

    def undo(self, *words: str) -> str:
        return self.ok("undo", "--yes", *words)

    def after(self, seconds: float, key: str = ".x") -> str:
        self.node.clock.advance(0)
        self.node.clock.advance(seconds)
        return self.run_("get", key)[1].strip().strip('"')


class RepairTests(TtlTestCase):
    def overwritten(self, patch: dict, winner: str, for_s: float = 0.0) -> list[str]:
        """Let an earlier concurrent PATCH lose against an assignment, and return the suggested command."""
        base = self.node.store.current
        self.ok("set", winner)
        draft = State(Generation(base.generation + 1), patched(base.value, patch), "n2", base.time, "cy")
        self.node.store.merge(apply_write(base, draft, "n2~1", Intent(for_s=for_s)), Source.EVENT)
        return shlex.split(self.run_("status")[1].partition("To restore it: onevalue ")[2].splitlines()[0])

    def test_restoring_a_flag_leaves_its_override(self) -> None:
        self.ok("set", '.f.sale={"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "off"}')
        self.ok("set", '.f.sale.state="DISABLED"', "--for", "10m")
        self.node.clock.advance(1)
        self.ok(*self.overwritten({"f": {"sale": {"note": "cy"}}}, '.f.sale.note="ann"'))
        fields = [self.after(0, f".f.sale.{name}") for name in ("state", "note", "defaultVariant")]
        assert (fields, self.run_("status", "--check")[0]) == (["DISABLED", "cy", "off"], 0)
        assert self.after(600, ".f.sale.state") == "ENABLED"

    def test_an_override_is_restored_with_its_ttl(self) -> None:
        self.node.clock.advance(1)
        self.ok(*self.overwritten({"x": "cy"}, '.x="ann"', for_s=600.0))
        assert [self.after(599), self.after(2)] == ["cy", "ann"]


class SetTests(TtlTestCase):
    def test_a_write_that_only_changes_a_ttl_names_its_key_in_the_history(self) -> None:
        for ttl, message in (
            (["--for=10m"], "(for 10 min)"),
            (["--for=1h"], "(.x for 1 h)"),
            ([], "(.x made permanent)"),
        ):
            self.ok("set", '.x="a"', *ttl)
            assert self.node.store.current.message == message

    def test_each_change_of_a_ttl_is_reported(self) -> None:
        for words, notice in (
            (('.x="a"', "--for", "10m"), "TTL set for .x: expires at 20"),
            (('.x="a"', "--for", "1h"), "TTL extended for .x: expires at 20"),
            (('.x="b"',), "override of .x ended. That drops the deadline 20"),
            (('.x="a"', "--for", "5m"), "Z (in 5 min)\n"),
            (('.x="a"',), "override of .x made permanent. That drops the deadline 20"),
        ):
            assert notice in self.ok("set", *words)
        assert (self.ok("set", '.x="a"'), self.after(7200)) == ("written\n    no change\n", "a")

    def test_a_shorter_ttl_names_the_override_that_comes_next(self) -> None:
        self.environ["SUDO_USER"] = "ann"
        self.ok("set", ".x=false", "--for", "1h")
        deadline = re.search(r"expires at (\S+) \(in 4 h\)\n", self.ok("flag", ".x", "off", "--for", "4h"))[1]
        self.environ["SUDO_USER"] = "job"
        assert re.search(f"Then the override of ann@.* until {deadline}", self.ok("flag", ".x", "off", "--for", "2s"))

    def test_a_new_deadline_is_not_called_no_change(self) -> None:
        self.ok("set", '.x="a"', "--for", "1h")
        _, out, err = self.at_terminal("set", '.x="a"', "--for", "2h")
        assert ("no change" in out, "TTL extended" in err) == (False, True)
        assert "no change" in self.at_terminal("set", ".log.level.db=1")[1]

    def test_status_rounds_the_time_left(self) -> None:
        self.ok("set", '.x="a"', "--for", "4h")
        self.patch(time, "time", lambda: WALL_TIME_S + 4)
        [line] = (each for each in self.at_terminal("status")[1].splitlines() if "reverts to" in each)
        assert ("override" in line, "(in 4 h)" in line) == (True, True)
        assert "\noverride .x " in self.run_("status")[1]

    def test_assigning_an_object_names_its_unchanged_keys(self) -> None:
        self.ok("set", ".log.level.app=2", "--for", "10m")
        err = self.ok("set", '.log={"level": {"app": 2, "db": 1}}', "--for", "1h")
        assert "TTL extended for .log.level.app:" in err
        assert (self.after(3599, ".log.level.app"), self.after(2, ".log.level.app")) == ("2", "1")

    def test_a_scalar_document_can_be_overridden(self) -> None:
        self.ok("set", "42", "--yes")
        self.ok("set", "43", "--for", "10m")
        assert "TTL extended" in self.ok("set", "43", "--for", "1h")
        assert "made permanent" in self.ok("set", "43")

    def test_a_whole_object_names_only_what_changes(self) -> None:
        assert "nothing changed, so no TTL was set" in self.ok("set", self.run_("get")[1], "--for", "1h")


class UndoTests(TtlTestCase):
    """`onevalue undo`, 100 s after an override for 600 s."""

    def setUp(self) -> None:
        super().setUp()
        self.ok("set", '.x="override"', "--for", "600s")
        self.override = self.node.store.current.tag
        self.after(100)

    def expect_the_original_deadline(self) -> None:
        """Check that the override lasts for another 500 s, and then reverts."""
        assert (self.after(499), self.after(2)) == ("override", "original")

    def test_undo_of_an_override(self) -> None:
        """Undoing that undo brings it back."""
        assert "override of .x ended" in self.undo()
        assert (self.after(0), context_of(self.node.store.current).timers) == ("original", {})
        self.undo()
        self.expect_the_original_deadline()

    def test_undo_of_a_new_permanent_value(self) -> None:
        """The preview and the result both name the deadline."""
        self.ok("set", '.x="other"')
        assert self.undo().count("TTL set for .x: expires at") == 2
        self.expect_the_original_deadline()

    def test_undo_of_making_an_override_permanent(self) -> None:
        """That write did not change the value."""
        self.ok("set", '.x="override"')
        self.undo()
        self.expect_the_original_deadline()

    def test_undo_of_an_extension(self) -> None:
        """The earlier deadline applies again."""
        self.ok("set", '.x="override"', "--for", "1h")
        assert "TTL shortened" in self.undo()
        self.expect_the_original_deadline()

    def test_undo_of_a_write_that_ended_two_ttls(self) -> None:
        """Each has its own remaining time."""
        self.ok("set", ".log.level.app=2", "--for", "1000s")
        self.ok("set", '.x="other"', ".log.level.app=3")
        self.undo()
        self.expect_the_original_deadline()
        assert (self.after(498, ".log.level.app"), self.after(2, ".log.level.app")) == ("2", "1")

    def test_undo_after_the_deadline(self) -> None:
        """The override would have expired by now, so the original value comes back."""
        self.ok("set", '.x="other"')
        self.after(600)
        self.undo()
        assert self.after(0) == "original"

    def test_undo_of_an_expiry(self) -> None:
        """The override starts again in full."""
        assert self.after(501) == "original"
        self.undo()
        assert (self.after(599), self.after(2)) == ("override", "original")

    def test_undo_of_a_write_to_another_key(self) -> None:
        """The override is not affected."""
        self.ok("set", ".log.level.db=2")
        assert "TTL" not in self.undo()
        self.expect_the_original_deadline()

    def test_undo_during_a_rollout_of_another_key(self) -> None:
        """The extension is undone, and the rollout continues."""
        stage = {"id": "r1", "on": ["n1"], "next": {**json.loads(self.run_("get")[1]), "release": 2}}
        assert self.node.request("PUT", "/v1/rollout", json.dumps(stage).encode(), JSON).status == 200
        self.ok("set", '.x="override"', "--for", "1h")
        assert "rollout" not in self.undo()
        self.expect_the_original_deadline()
        assert self.after(0, ".release") == "2"

    def test_a_post_without_overrides_is_an_ordinary_write(self) -> None:
        self.ok("set", ".log.level.db=2")
        assert "timers" not in self.node.request("POST", "/v1/undo", b"{}", JSON).json
        assert self.after(0, ".log.level.db") == "1"

    def test_a_later_override_of_the_key_is_not_replaced(self) -> None:
        ended = self.run_("set", '.x="other"')[1].strip()
        self.ok("set", '.x="newer"', "--for", "1h")
        status, _, err = self.run_("undo", "--yes", ended)
        assert (status, self.after(0), ".x was changed again" in err) == (1, "newer", True)

    def test_a_stale_condition_writes_nothing(self) -> None:
        self.ok("set", '.x="other"')
        headers = {**JSON, "If-Match": f'"{self.override}"'}
        assert self.node.request("POST", "/v1/undo", b"{}", headers).status == 412
        del headers["If-Match"]
        assert self.node.request("POST", "/v1/undo", b'{"tag": 1}', headers).status == 400
        assert self.after(0) == "other"

    def merge(self, base: State, level: dict[str, int], intent: Intent) -> None:
        value = {"x": "override", "log": {"level": level}}
        draft = State(Generation(base.generation + 1), value, "n2", base.time + 1000)
        self.node.store.merge(apply_write(base, draft, "n2~1", intent), Source.EVENT)
        assert self.node.store.current.is_merged

    def test_undo_after_a_merge_of_nested_keys(self) -> None:
        base = self.node.store.current
        self.ok("set", ".log.level.app=2")
        self.merge(base, {"app": 1, "db": 3}, Intent())
        self.undo()
        assert (self.after(0, ".log.level.app"), self.after(0, ".log.level.db")) == ("2", "1")
        self.expect_the_original_deadline()

    def test_undo_after_a_merge_with_an_override(self) -> None:
        base = self.node.store.current
        self.ok("set", ".log.level.app=2")
        self.merge(base, {"app": 1, "db": 3}, Intent(for_s=3600))
        assert "override of .log.level.db ended" in self.undo()
        assert (self.after(0, ".log.level.app"), self.after(0, ".log.level.db")) == ("2", "1")
        self.expect_the_original_deadline()


class TtlNoticeTests(CommandTestCase):
    def test_a_capital_m_warns_once_also_between_arguments(self):
        self.node.put(b"{}")
        status, _, err = self.run_("set", ".a=1", "--for", "10M", ".b=2")
        assert (status, err.count("means minutes")) == (0, 1)

    def test_a_node_that_ignores_the_ttl_is_reported(self):
        self.script["PUT /v1/value"] = [json_response(200, state_json(1, 25))]
        assert "may be permanent" in self.run_("set", "25", "--for", "1h")[2]
