"""`onevalue rollout` reports accurately despite slow disks, lost responses and lagging nodes."""

import io
import json
import signal
import time
from collections.abc import Callable
from dataclasses import replace
from urllib.parse import parse_qs

from twisted.internet.defer import Deferred

from onevalue.client.plans import Lost, NotSent, Outcome, Request
from onevalue.client.responses import Response
from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.features.rollouts.stages import end_rollout
from onevalue.health.node_status import encode_host_status
from onevalue.programs.reports.records import Report
from onevalue.store.state import State
from onevalue.store.store import Source
from onevalue.web.service import make_site
from tests.support.cli.command_in_memory import URL, CommandTestCase, json_response, update_of
from tests.support.cli.fake_checks import fake_checks
from tests.support.store.journals import SlowJournal
from tests.support.web.node import WebNode

OLD: dict[str, Value] = {"release": "v1"}
NEW: dict[str, Value] = {"release": "v2"}
OTHER_URL = "http://127.0.0.1:8081"
STAGE, PROMOTE, WAIT = "PUT /v1/rollout", "POST /v1/rollout/promote", "GET /v1/value?wait="
BACK = "Rolling back\nRolled back on all nodes: stopped manually\n"
CHECK_STATUSES = {"true": 0, "false": 1}
REQUEST_TIME_S = 0.001


class WritesTests(CommandTestCase):
    """A rollout that is disturbed.

    Attributes:
        held: for how many more requests no commit ends.
        refuse: may respond to a request in place of the node.
        disturb: a one-time action during a request, by method and path. An outcome replaces the response.
    """

    def setUp(self) -> None:
        super().setUp()
        fake_checks(self, lambda command, _: CHECK_STATUSES[command[0]])
        self.journal = SlowJournal()
        self.node = WebNode(self.journal, State(Generation(5), dict(OLD), "n2", 12.5))
        self.history: list[State] = []
        self.node.store.observe(lambda change: self.history.append(change.new))
        self.held = 0
        self.refuse: Callable[[str, Request], Outcome | None] = lambda _url, _request: None
        self.disturb: dict[str, Callable[[], Outcome | None]] = {}

    def exchange(self, url: str, request: Request, timeout_s: float, ca_file: str | None) -> Outcome:
        self.asked.append((url, request, timeout_s))
        self.ca_files.append(ca_file)
        if (refused := self.refuse(url, request)) is not None:
            return refused
        path, _, query = request.path.partition("?")
        if request.path == "/v1/members":
            return json_response(200, {"members": [{"name": "n1", "status": "alive", "tags": {"http": "1"}}]})
        if request.path == "/v1/rollout/hosts":
            applied = self.node.applied
            works = None if applied.verdict is None else applied.verdict.ok
            holding = encode_host_status(
                self.node.store.current, learning=False, held_s=0.0, rollout=applied.rollout_id, works=works
            )
            stage = self.node.store.current.stage
            stream_update = update_of(["n1"], stage.size if stage else 0)
            return json_response(
                200, {"answers": [{"from": "n1", "payload": holding.decode()}], "programs": stream_update}
            )
        if request.path.startswith("/v1/history"):  # Wire cannot parse its chunked response
            return json_response(
                200,
                {"earlier": [], "history": [{**each.to_json(), "tag": each.tag} for each in reversed(self.history)]},
            )
        if self.held == 0:
            self.end_commits()
        self.held = max(0, self.held - 1)
        wire = self.node.start_request(request.method, request.path, request.body or b"", dict(request.headers))
        happens = self.disturb.pop(f"{request.method} {path}", None)
        if happens is not None and (outcome := happens()) is not None:
            return outcome
        if self.held == 0:
            self.end_commits()
        wait_s = float(parse_qs(query).get("wait", ["0"])[0])
        self.node.clock.advance(wait_s)
        time.sleep(wait_s + REQUEST_TIME_S)
        responses = wire.take_responses()
        outcomes = (Response(response.status, response.headers.get("etag"), response.body) for response in responses)
        return next(outcomes, Lost("no answer in time"))

    def end_commits(self) -> None:
        while self.journal.commits:
            self.journal.commits.pop(0).callback(None)

    def roll_out(self, every: str = "0.01s") -> tuple[int, str]:
        status, _, err = self.run_("rollout", '.release="v2"', "--stages", "100%", "--every", every, "--check", "true")
        return status, err

    def interrupt(self) -> None:
        """Press Ctrl-C during a slow commit."""
        self.held = 3
        signal.raise_signal(signal.SIGINT)

    def overtake(self) -> None:
        """Deliver a write from another host."""
        self.node.store.merge(State(Generation(9), {"release": "v0"}, "n2", 12.5, "ann@n2"), Source.EVENT)

    def write(self, document: dict[str, Value], author: str = "bob") -> None:
        body, headers = json.dumps(document).encode(), {"Content-Type": "application/json"}
        self.node.start_request("PATCH", f"/v1/value?author={author}", body, headers)
        self.end_commits()

    def before(self, route: str, action: Callable[[], Outcome | None]) -> None:
        """Run `action` once before a request. An outcome replaces the request."""
        actions = [action]

        def refuse(_url: str, request: Request) -> Outcome | None:
            is_due = f"{request.method} {request.path}".startswith(route) and "dry-run" not in request.path
            return actions.pop()() if actions and is_due else None

        self.refuse = refuse

    def lose_response(self) -> Outcome:
        self.end_commits()
        return Lost("the connection was closed")

    def test_a_write_before_every_request_neither_ends_the_rollout_nor_is_reverted(self) -> None:
        for check, status, release in (("false", 1, OLD), ("true", 0, NEW)):
            self.refuse = lambda *_: self.write({"n": len(self.asked)})
            assert self.run_("rollout", '.release="v2"', "--every", "0.01s", "--check", check)[0] == status
            assert self.node.store.current.whole == {**release, "n": len(self.asked)}

    def test_the_write_that_ended_the_rollout_is_named_although_others_followed(self) -> None:
        def interfere() -> None:
            self.write({"n": 1})
            self.write({"release": "v0"}, "ann")
            self.write({"n": 2})

        self.before(WAIT, interfere)
        status, err = self.roll_out()
        assert (status, err.endswith('ended the rollout: ann\n    .release: "v1" -> "v0"\n')) == (3, True), err

    def test_a_change_of_its_key_just_before_the_start_is_not_overwritten(self) -> None:
        self.before(STAGE, lambda: self.write({"release": "v0"}, "ann"))
        status, err = self.roll_out()
        assert (status, "ann" in err, self.node.store.current.whole) == (3, True, {"release": "v0"})

    def test_a_failed_host_is_named_although_the_message_of_its_rollback_is_lost(self) -> None:
        def fail() -> None:
            self.node.applied.take(Report(self.node.store.here.value_tag, ok=False))
            Deferred.fromCoroutine(end_rollout(self.node.context.writer))
            self.end_commits()

        self.before(WAIT, fail)
        status, err = self.roll_out()
        assert (status, err.endswith("back on all nodes: n1 does not work with the new value\n")) == (1, True), err

    def test_lost_responses_change_nothing(self) -> None:
        self.disturb = {STAGE: self.lose_response, PROMOTE: self.lose_response}
        status, err = self.roll_out()
        assert (status, self.node.store.current.whole, self.node.store.current.generation) == (0, NEW, 7), err

    def test_a_lost_start_is_not_repeated(self) -> None:
        self.before(STAGE, lambda: Lost("no response"))
        assert (self.roll_out()[0], self.node.store.current.generation) == (1, 5)

    def test_a_request_to_an_unready_node_is_retried(self) -> None:
        for route in (PROMOTE, STAGE):
            self.setUp()
            self.before(route, lambda: json_response(503, {"detail": "still learning"}))
            assert (self.roll_out()[0], self.node.store.current.whole) == (0, NEW)

    def test_a_refused_start_leaves_nothing_to_roll_back(self) -> None:
        self.before(STAGE, lambda: json_response(403, {"detail": "this token may only read"}))
        assert self.roll_out() == (1, "onevalue: 403 this token may only read\n")

    def test_ctrl_c_during_the_start_rolls_back(self) -> None:
        self.disturb[STAGE] = self.interrupt
        assert (*self.roll_out(), self.node.store.current.whole) == (130, BACK, OLD)

    def test_ctrl_c_before_the_promotion_arrives_rolls_back(self) -> None:
        self.before(PROMOTE, lambda: signal.raise_signal(signal.SIGINT))
        assert (self.roll_out()[0], self.node.store.current.whole) == (130, OLD)

    def test_ctrl_c_after_the_promotion_says_how_to_revert_it(self) -> None:
        self.disturb[PROMOTE] = self.interrupt
        status, err = self.roll_out()
        assert (status, err.endswith(f"onevalue undo {self.node.store.current.tag}\n")) == (130, True), err
        assert self.node.store.current.whole == NEW

    def test_if_the_disk_never_responds_the_command_says_what_to_do(self) -> None:
        self.held = 1000
        status, err = self.roll_out()
        assert (status, "Some nodes may still have the new value" in err) == (1, True)

    def test_a_node_that_has_newer_writes_but_not_yet_the_stage_does_not_end_the_rollout(self) -> None:
        first, second = self.node, WebNode(state=self.node.store.current, serves=False)
        second.store.writer = "n2"
        second.site = make_site(second.clock, replace(second.context, name="n2"), second.features)
        self.environ["ONEVALUE_URL"] = f"{URL},{OTHER_URL}"
        asked: list[str] = []

        def fail_over(url: str, request: Request) -> Outcome | None:
            if url == URL:
                return NotSent("connection refused") if asked or "wait=" in request.path else None
            self.node = second
            asked.append(request.path)
            if len(asked) == 1:
                self.write({"n": 1})
                self.write({"n": 2})
            if len(asked) == 2:
                second.store.merge(first.store.current, Source.EVENT)
            return None

        self.refuse = fail_over
        status, err = self.roll_out("0.8s")
        assert (status, second.store.current.whole) == (0, {**NEW, "n": 2}), err

    def start_elsewhere(self) -> None:
        body = json.dumps({"id": "r1", "on": ["n1"], "next": NEW}).encode()
        self.node.start_request("PUT", "/v1/rollout?author=ann", body, {"Content-Type": "application/json"})
        self.end_commits()

    def test_back_is_not_starved_by_other_writes_or_confused_by_a_lost_response(self) -> None:
        self.start_elsewhere()
        self.refuse = lambda *_: self.write({"n": len(self.asked)})
        self.disturb["DELETE /v1/rollout"] = self.lose_response
        assert self.run_("rollout", "--back")[0] == 0
        assert self.node.store.current.whole == {**OLD, "n": len(self.asked)}

    def test_set_prompts_only_if_it_ends_the_rollout(self) -> None:
        self.start_elsewhere()
        status, _, err = self.at_terminal("set", ".checkout=false")
        assert (status, "rollout" in err) == (0, False)
        status, _, err = self.at_terminal("set", '.release="v1"', types="n\n")
        assert (status, "on 1 host, started by ann\nThis write ends it" in err) == (1, True)
        assert "by ann on n1. To roll it back" in self.run_("status")[1]

    def test_undo_says_when_it_rolls_back(self) -> None:
        self.start_elsewhere()
        status, _, err = self.run_("undo", "--yes")
        assert (status, '-  "release": "v2"' in err, self.node.store.current.whole) == (0, True, OLD), err

    def test_every_check_must_pass(self) -> None:
        for first, second, expected in (("false", "true", 1), ("true", "false", 1), ("true", "true", 0)):
            status = self.run_("rollout", '.release="v2"', "--every", "0.01s", "--check", first, "--check", second)[0]
            assert (status, self.node.store.current.value == OLD) == (expected, expected == 1)

    def test_ctrl_c_does_not_revert_another_write(self) -> None:
        def interrupt() -> None:
            self.overtake()
            self.interrupt()

        self.disturb[STAGE] = interrupt
        assert (self.roll_out()[0], self.node.store.current.value) == (130, {"release": "v0"})

    def test_a_closed_pipe_does_not_roll_back_a_finished_rollout(self) -> None:
        class Closed(io.StringIO):
            def write(self, _: str) -> int:
                raise BrokenPipeError

        words = ("--stages", "100%", "--every", "0.01s", "--check", "true", "--json")
        assert self.run_("rollout", '.release="v2"', *words, out=Closed())[0] == 1
        assert self.node.store.current.value == NEW

    def test_a_superseded_write_is_not_reported_as_success(self) -> None:
        self.disturb[PROMOTE] = self.overtake
        status, err = self.roll_out()
        assert (status, "All nodes" in err) == (3, False)
        assert "has ended the rollout: ann@n2" in err

    def begin_epoch(self) -> None:
        """Begin a new epoch, as voters do after a disk is replaced. This one is open, and needs no voters."""
        self.end_commits()
        assert self.node.store.merge(self.node.store.current.in_next_open_epoch(), Source.EVENT)

    def test_a_new_epoch_does_not_end_a_rollout(self) -> None:
        for when in (STAGE, WAIT, PROMOTE):
            self.node = WebNode(self.journal, State(Generation(5), dict(OLD), "n2", 12.5))

            def begin_once(_url: str, request: Request, when: str = when) -> None:
                if f"{request.method} {request.path}".startswith(when) and self.node.store.current.epoch == 0:
                    self.begin_epoch()

            self.refuse = begin_once
            status, err = self.roll_out()
            assert (status, err.endswith("All nodes have the new value\n")) == (0, True), (when, err)
            assert (self.node.store.current.value, self.node.store.current.epoch) == (NEW, 2)

    def test_ctrl_c_after_a_new_epoch_rolls_back(self) -> None:
        def interrupt() -> None:
            self.begin_epoch()
            self.interrupt()

        self.disturb[STAGE] = interrupt
        status, err = self.roll_out()
        self.end_commits()
        assert (status, err, self.node.store.current.value) == (130, BACK, OLD)

    def fleet_has(self, have: int) -> None:
        report = {"expected": 3, "asked": have, "have": have, "health": {"troubles": []}}
        self.refuse = lambda _, request: json_response(200, report) if request.path == "/v1/fleet?within=1" else None

    def test_no_outcome_is_claimed_for_hosts_that_have_not_confirmed_it(self) -> None:
        self.fleet_has(2)
        self.start_elsewhere()
        assert self.run_("rollout", "--back")[1].startswith("Rolled back on 2 of 3 nodes.")
        for check, outcome in (("false", "Rolled back on 2 of 3 nodes: false"), ("true", "Promoted on 2 of 3 nodes.")):
            err = self.run_("rollout", '.release="v2"', "--every", "0.01s", "--check", check)[2]
            assert (outcome in err, "all nodes" in err.lower()) == (True, False), err

    def test_a_rollback_is_not_claimed_for_all_hosts_without_a_health_report(self) -> None:
        self.start_elsewhere()
        self.before("GET /v1/fleet", lambda: Lost("timeout"))
        assert self.run_("rollout", "--back")[1].startswith("Rolled back on at least 1 node.")
