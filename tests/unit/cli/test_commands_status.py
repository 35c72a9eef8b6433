"""`onevalue status`: a six-line summary, and the full report."""

import json
import re
import time
from collections.abc import Sequence
from shutil import get_terminal_size
from typing import Any

from onevalue.cli.status import command as status_
from onevalue.cli.status import summary
from onevalue.cli.subcommand import utc
from onevalue.client.plans import Lost
from onevalue.programs.reports.records import Report
from onevalue.store.rollout_stage import Stage, staged
from tests.support.cli.command_in_memory import CommandTestCase, json_response
from tests.support.client.scripted_node import state_json
from tests.support.golden import check_wording

STATE = {"value": 25, "generation": 3, "origin": "n2", "time": 1.7e9}
STATUS = {
    "name": "n1",
    "version": "1.2.3",
    "uptime_s": 7200.0,
    "ready": True,
    "members": {"alive": 2, "failed": 0},
    "journal": {"trouble": None},
    "value_file": None,
    "exposure": [],
    "state": STATE,
}
LINES = ["health", "value", "changed", "nodes", "node", "security"]
FLEET = {
    "headline": {"level": "good", "text": "All 3 hosts have it.", "more": ""},
    "health": {"level": "good", "troubles": []},
    "expected": 3,
    "asked": 3,
    "have": 3,
    "members": [],
}
N2_IS_DOWN = {"text": "n2 is down", "mend": "start n2 again", "here": False, "waits": False}
HERE_IS_FULL = {"text": "the disk of n1 is not writable: it is full", "mend": "make room", "here": True, "waits": False}
N3_IS_LATE = {"text": "n3 has an older value", "mend": "", "here": False, "waits": True}


class StatusTests(CommandTestCase):
    def lines(
        self, *problems: dict[str, Any], fleet: dict[str, Any] | None = None, **changed: object
    ) -> dict[str, str]:
        report = FLEET | {"health": {"level": "", "troubles": problems}} | (fleet or {})
        self.script = {
            "GET /v1/status": [json_response(200, STATUS | changed)],
            "GET /v1/fleet": [json_response(200, report)],
        }
        return self.shown()

    def test_a_conflict_shows_how_to_restore_the_change(self) -> None:
        change = {"author": "ann", "origin": "n1", "time": time.time() - 300}
        by = {"author": "bob@n3", "origin": "n3", "time": time.time() - 200}
        lost = [
            {"path": ".release", "names": ["release"], "removed": False, "value": "v1.5", "stands": "v1.4"},
            {"path": ".notice", "names": ["notice"], "removed": True, "stands": 5},
            {"path": ".long", "names": ["long"], "removed": False},
            {"path": ".old", "names": ["old"], "removed": True, "time": 1.0},
        ]
        commands = {".release": "onevalue set '.release=\"v1.5\"'", ".notice": "onevalue set .notice=null"}
        conflicts = [{**change, **each, "by": by, "command": commands.get(each["path"])} for each in lost]
        self.script = {
            "GET /v1/status": [json_response(200, STATUS | {"lost": conflicts})],
            "GET /v1/fleet": [json_response(200, FLEET)],
        }
        _, out, _ = self.run_("status")
        check_wording(next(line for line in out.splitlines() if line.startswith("lost ")))
        assert "onevalue set '.release=\"v1.5\"'\n" in out
        assert "onevalue set .notice=null\n" in out
        assert "onevalue history .long\n" in out
        assert ".old" in out.partition("\nnodes")[0]

    def test_stale_switches_show_how_to_turn_them_on(self) -> None:
        when = time.time() - 4 * 86400
        switches = [
            {"names": ["checkout"], "author": "ann@n1", "origin": "n1", "time": when, "message": "INC-412\x1b"},
            {"names": ["flags", "a.b c"], "author": "", "origin": "n2", "time": when, "message": ""},
            {"names": [], "author": "bob", "origin": "n2", "time": when, "message": ""},
            *[{"names": ["x"], "author": "bob", "origin": "n2", "time": when, "message": ""}] * 4,
        ]
        for count, last in ((1, "checkout=true"), (3, "set true"), (7, "and 4 more")):
            self.script = {
                "GET /v1/status": [json_response(200, STATUS | {"left_off": switches[:count]})],
                "GET /v1/fleet": [json_response(200, FLEET)],
            }
            lines = self.run_("status")[1].partition("\nnodes")[0].partition("\noff ")[2].splitlines()
            assert lines[-1].endswith(last)
            assert len(lines) == min(count, 4)
        since = f"since {utc(when)} (4 days ago) by"
        assert lines[:3] == [
            f"     .checkout {since} ann@n1: INC-412\\u001b. To turn it on: onevalue set .checkout=true",
            f"""off      .flags."a.b c" {since} someone on n2. To turn it on: onevalue set '.flags."a.b c"=true'""",
            f"off      . {since} bob on n2. To turn it on: onevalue set true",
        ]

    def shown(self) -> dict[str, str]:
        status, out, err = self.run_("status")
        assert (status, err) == (0, "")
        found: dict[str, str] = {}
        for line in out.splitlines():
            name, text = line.split(maxsplit=1)
            found[name] = f"{found[name]}; {text}" if name in found else text
        assert [name for name in found if name in LINES] == LINES
        return found

    def test_a_pipe_gets_the_same_lines_as_a_terminal(self) -> None:
        self.add_responding_members(n2={"trouble": "it is full"})
        assert self.run_("status") == self.at_terminal("status")

    def test_json_has_every_field_of_the_node(self) -> None:
        printed = json.loads(self.run_("status", "--json")[1])
        assert printed.keys() >= self.node.get("/v1/status").json.keys()

    def test_json_has_the_figures_of_the_summary(self) -> None:
        figures = {"cluster": "prod", "expected": 4, "asked": 3, "have": 2, "programs": {"connected": 7}}
        self.script = {"GET /v1/fleet": [json_response(200, FLEET | figures)]}
        printed = json.loads(self.run_("status", "--json")[1])
        assert {name: printed[name] for name in figures} == figures

    def test_the_summary_has_six_lines(self) -> None:
        self.add_responding_members(n2={})
        found = self.shown()
        assert found.pop("changed").startswith("2023-11-14T22:13:20Z (")
        assert found == {
            "health": "healthy",
            "value": "42",
            "nodes": "2 of 2 have the value",
            "node": "n1, version 1.2.3, up for 10 s",
            "security": "gossip on 10.0.0.1:7946 is unencrypted",
        }

    def test_problems_are_followed_by_their_remedies(self) -> None:
        for problems, health, remedy in (
            ([N2_IS_DOWN], "not healthy: n2 is down", "start n2 again"),
            ([N2_IS_DOWN, N3_IS_LATE], "not healthy: n2 is down; n3 has an older value", "start n2 again"),
            ([N3_IS_LATE], "not yet healthy: n3 has an older value", None),
            (
                [HERE_IS_FULL, N2_IS_DOWN, HERE_IS_FULL],
                f"not healthy: {HERE_IS_FULL['text']}; n2 is down; {HERE_IS_FULL['text']}",
                "make room; start n2 again",
            ),
            ([{**N2_IS_DOWN, "text": "n2\x1b[2J"}], r"not healthy: n2\u001b[2J", "start n2 again"),
        ):
            found = self.lines(*problems)
            assert (found["health"], found.get("fix")) == (health, remedy)

    def test_any_node_reports_the_unhealthy_host(self) -> None:
        report = Report(self.node.store.here.value_tag, ok=False, reason="no\x1bdatabase")
        self.add_responding_members(n2={"trouble": "it is full"}, n3={"applied": report.to_json()})
        disk = "the disk of n2 is not writable: it is full"
        program = "a program on n3 failed to apply the document: no\\u001bdatabase"
        assert self.shown()["health"] == f"not healthy: {disk}; {program}"
        assert {request.method for _, request, _ in self.asked} == {"GET"}

    def test_the_check_status_says_which_host_is_unhealthy(self) -> None:
        for problems, ended, line in (
            ([], 0, "healthy"),
            ([N2_IS_DOWN], 6, "not healthy: n2 is down"),
            ([N3_IS_LATE], 6, "not yet healthy: n3 has an older value"),
            ([N2_IS_DOWN, HERE_IS_FULL], 1, f"not healthy: n2 is down; {HERE_IS_FULL['text']}"),
        ):
            report = FLEET | {"health": {"level": "", "troubles": problems}}
            self.script = {"GET /v1/fleet": [json_response(200, report), json_response(200, report)]}
            assert self.run_("status", "--check") == (ended, f"{line}\n", "")
            assert self.asked[-1][1].path == f"/v1/fleet?within={status_.CHECK_TIME_S:g}"
            status, out, _ = self.run_("status", "--check", "--json")
            assert (status, json.loads(out)["health"]["troubles"]) == (ended, problems)
        self.script = {"GET /v1/status": [Lost("refused")]}
        status, out, err = self.run_("status", "--check")
        assert (status, out, "refused" in err) == (1, "", True)

    def test_the_nodes_line_shows_sync_and_downtime(self) -> None:
        since = int(time.time()) - 301
        members: list[dict[str, object]] = [
            {"name": "n1", "condition": "has it"},
            {"name": "n2", "condition": "down", "since": since},
            {"name": "n3", "condition": "down", "since": None},
            {"name": "n4", "condition": "left", "since": since},
        ]
        when = f"since {utc(since)} (5 min ago)"
        hosts = self.lines(fleet={"have": 1, "members": members})["nodes"]
        assert hosts == f"1 of 3 have the value; n2 is down {when}; n3 is down; n4 left 5 min ago"
        headline = {"text": "All 30 hosts that were asked have it, of 900 hosts.", "more": "n2 is down."}
        hosts = self.lines(fleet={"expected": 900, "members": members, "headline": headline})["nodes"]
        assert hosts == f"{headline['text']} n2 is down."

    def test_only_the_latest_departed_hosts_are_named(self) -> None:
        """Autoscaling leaves dozens of them behind."""
        now, shown = time.time(), summary.DEPARTED_SHOWN_MAX
        for condition in ("left", "down"):
            members = [{"name": f"n{n}", "condition": condition, "since": now - 1000 + n} for n in range(40)]
            _, *named, rest = self.lines(fleet={"members": members})["nodes"].split("; ")
            assert [each.split()[0] for each in named] == [f"n{39 - n}" for n in range(shown)]
            assert rest == f"{40 - shown} more {condition}"

    def test_the_name_of_the_cluster_follows_the_other_lines(self) -> None:
        for cluster, last in (("production", ["cluster  production"]), ("", [])):
            self.script = {"GET /v1/fleet": [json_response(200, FLEET | {"cluster": cluster})]}
            assert self.at_terminal("status")[1].splitlines()[len(LINES) :] == last

    def test_the_changed_line_has_author_and_message(self) -> None:
        when = time.time() - 301
        state = STATE | {"time": when}
        attribution = {"author": "ann", "message": "INC\x1b412"}
        cases: list[tuple[dict[str, Any], str]] = [
            ({"state": state}, f"{utc(when)} (5 min ago) by n2"),
            ({"state": state | attribution}, f"{utc(when)} (5 min ago) by ann on n2: INC\\u001b412"),
            ({"state": state | {"author": "ann@n2"}}, f"{utc(when)} (5 min ago) by ann@n2"),
            ({"changed": state}, f"{utc(when)} (5 min ago) by n2"),
            ({"state": state | {"generation": 0}}, "never: this is the initial value"),
            ({"state": state | {"time": 0.0, "origin": ""}}, "at an unknown time, through /notify"),
        ]
        for changed, shown in cases:
            assert self.lines(**changed)["changed"] == shown

    def test_a_rollout_adds_a_line(self) -> None:
        when, value = time.time() - 301, staged({"a": 1}, Stage(("n1", "n2"), {"a": 2}))
        state = {
            "value": value,
            "generation": 7,
            "time": when,
            "origin": "n1",
            "author": "ann@n1",
            "message": "INC-412",
        }
        started = {"time": when, "generation": 7, "origin": "n1", "author": "ann@n1"}
        changed = {"state": state, "rollout": {"on": ["n1", "n2"], "started": started}}
        found = self.lines(fleet={"expected": 12, "have": 11}, **changed)
        assert found["value"] == '{"a": 1}'
        since = f"on 2 of 12 nodes since {utc(when)} (5 min ago) by ann@n1"
        assert found["rollout"] == f"{since}. To roll it back: onevalue rollout --back"
        assert found["nodes"] == "11 of 12 know of the rollout"

    def test_a_long_value_is_truncated(self) -> None:
        assert self.lines(state={"value": "x" * 200})["value"].endswith("xxx...")
        assert self.lines(state={"value_size": 70000})["value"].startswith("70000 bytes, too long to show")

    def terminal_lines(self, *arguments: str, problems: Sequence[object] = (), **changed: object) -> list[str]:
        report = FLEET | {"health": {"level": "", "troubles": problems}}
        self.script = {
            "GET /v1/status": [json_response(200, STATUS | changed)],
            "GET /v1/fleet": [json_response(200, report)],
        }
        return re.sub(r"\x1b\[\d+m", "", self.at_terminal("status", *arguments)[1]).splitlines()

    def test_a_terminal_shows_each_exposure_with_its_risk(self) -> None:
        assert self.terminal_lines()[-1] == f"security {summary.NOT_EXPOSED}"
        http = "HTTP on [::]:8080 is open: anyone can write"
        gossip = "gossip is plain: anyone can join"
        assert self.terminal_lines(exposure=[http, gossip])[-2:] == [f"security {http}", f"security {gossip}"]

    def test_a_terminal_names_the_keys_that_ofrep_hides(self) -> None:
        assert "hidden   .nav.enabled_fro" in self.terminal_lines(hidden_from_ofrep=[".nav.enabled_fro"])

    def test_a_terminal_shows_the_refusals_of_the_public_port(self) -> None:
        figures = {"address": "0.0.0.0:8017", "clients": 3, "clients_max": 20, "clients_refused": 7, "withheld": 0}
        lines = self.terminal_lines(ofrep_public=figures)
        assert "browsers 3 of 20 connections at 0.0.0.0:8017" in lines
        assert "browsers refused since this node started: 7 with the port full" in lines

    def test_a_terminal_has_a_line_for_each_problem_and_remedy(self) -> None:
        n3_is_down = N2_IS_DOWN | {"text": "n3 is down", "mend": "start n3 again"}
        assert self.terminal_lines(problems=[N2_IS_DOWN, n3_is_down])[:4] == [
            "health   not healthy: n2 is down",
            "health   n3 is down",
            "fix      start n2 again",
            "fix      start n3 again",
        ]

    def test_a_local_problem_hides_no_remedy_on_a_terminal(self) -> None:
        lines = self.terminal_lines(problems=[HERE_IS_FULL, N2_IS_DOWN])
        assert lines[2:4] == ["fix      make room", "fix      start n2 again"]

    def test_a_node_that_may_be_partitioned_shows_only_its_own_remedies(self) -> None:
        fleet = FLEET | {"have": 1, "health": {"level": "bad", "troubles": [HERE_IS_FULL, N2_IS_DOWN]}}
        self.script = {"GET /v1/fleet": [json_response(200, fleet)]}
        out = self.at_terminal("status")[1]
        assert "make room" in out
        assert "start n2 again" not in out

    def test_a_ramp_may_be_waiting_for_a_node_that_is_down(self) -> None:
        step = {"names": ["nav", "enabled_for", "percent"], "ramp_percent": 50, "until": time.time() + 60}
        for condition, is_shown in (("down", True), ("has it", False)):
            self.script = {
                "GET /v1/status": [json_response(200, STATUS | {"temporary": [step]})],
                "GET /v1/fleet": [json_response(200, FLEET | {"members": [{"name": "n3", "condition": condition}]})],
            }
            assert ("It may be waiting for n3, which is down." in self.at_terminal("status")[1]) is is_shown

    def test_the_ramp_of_a_rule_names_its_flag_and_the_rule(self) -> None:
        step = {"names": ["nav", "enabled_for", "rules", "pro", "percent"], "ramp_percent": 50, "until": time.time()}
        self.script = {
            "GET /v1/status": [json_response(200, STATUS | {"temporary": [step]})],
            "GET /v1/fleet": [json_response(200, FLEET)],
        }
        assert " .nav (rule pro) is at 50%" in self.at_terminal("status")[1]

    def test_a_terminal_says_how_to_read_a_large_value(self) -> None:
        assert self.terminal_lines(state={"value_size": 70000})[1].endswith("onevalue get")

    def test_long_details_continue_on_further_lines_of_a_terminal(self) -> None:
        counters = {f"counter_{number}": number for number in range(200)}
        lines = self.terminal_lines("--all", spread=counters, schema="x" * 2000)
        details = lines[lines.index("Details of n1:") :]
        assert max(map(len, details)) <= get_terminal_size().columns
        for name, number in counters.items():
            assert any(f"{name} {number}" in line for line in details)

    def test_both_requests_go_to_the_same_node(self) -> None:
        self.script = {"GET /v1/status": [Lost("refused"), json_response(200, STATUS)]}
        assert self.run_("status", "--url", "a,b,c")[0] == 0
        assert [url for url, _, _ in self.asked[3:]] == ["http://a:8080", *["http://b:8080"] * 2]

    def test_all_and_json_include_every_field(self) -> None:
        status, text, _ = self.run_("status", "--all")
        assert status == 0
        lines = dict(line.split(maxsplit=1) for line in text.splitlines() if " " in line)
        assert (lines["name"], lines["ready"]) == ("n1", "yes")
        assert lines["state"].startswith("42, tag 4-")
        assert lines["exposure"] == "gossip on 10.0.0.1:7946 is unencrypted"
        self.add_responding_members(n2={"trouble": "it is full"})
        status, line, _ = self.run_("status", "--json")
        printed = json.loads(line)
        assert (status, line.count("\n"), printed["name"], printed["health"]["level"]) == (0, 1, "n1", "bad")

    def test_all_shows_the_size_of_a_large_value(self) -> None:
        large = {name: each for name, each in state_json(4, None).items() if name != "value"}
        for state, shown in [
            ({**large, "value_size": 70000}, "70000 bytes, tag 4-"),
            (state_json(4, None), "null, tag 4-"),
        ]:
            self.script = {"GET /v1/status": [json_response(200, {"state": state})]}
            assert self.run_("status", "--all")[1].partition("\nstate ")[2].lstrip().startswith(shown)
