"""Test that `onevalue rollout` says what is true when disks are slow, answers get lost, and nodes are behind."""

import io
import json
import signal
from collections.abc import Callable
from unittest.mock import patch
from urllib.parse import parse_qs

from onevalue.client.failover import Lost, NotSent, Outcome, Request
from onevalue.client.responses import Response
from onevalue.common.types import Generation
from onevalue.document.values import Value, canonical
from onevalue.features.rollouts import writes
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.command_in_memory import URL, CommandTestCase, answer
from tests.support.journals import SlowJournal
from tests.support.web_node import WebNode

OLD: dict[str, Value] = {"release": "v1"}
NEW: dict[str, Value] = {"release": "v2"}
OTHER_URL = "http://127.0.0.1:8081"
STAGE, VALUE = "PUT /v1/rollout", "PUT /v1/value"
BACK = "Rolling back\nRolled back on all hosts: stopped manually\n"


class DisturbedCase(CommandTestCase):
    """A rollout that is disturbed.

    Attributes:
        held: for how many more requests no commit ends.
        refuse: may answer a request in place of the node.
        disturb: what happens once during a request, by its method and path. An outcome takes the place of the answer.
    """

    def setUp(self) -> None:
        super().setUp()
        self.journal = SlowJournal()
        self.node = WebNode(self.journal, State(Generation(5), dict(OLD), "n2", 12.5))
        self.held = 0
        self.refuse: Callable[[str, Request], Outcome | None] = lambda _url, _request: None
        self.disturb: dict[str, Callable[[], Outcome | None]] = {}

    def exchange(self, url: str, request: Request, timeout_s: float, ca_file: str | None) -> Outcome:
        """Send a request to the node. Time passes there while the client waits for a change."""
        self.asked.append((url, request, timeout_s))
        self.ca_files.append(ca_file)
        if (refused := self.refuse(url, request)) is not None:
            return refused
        path, _, query = request.path.partition("?")
        if path == "/v1/members":
            return answer(200, {"members": [{"name": "n1", "status": "alive", "tags": {"http": "8080"}}]})
        if path == "/v1/rollout/hosts":  # as in a cluster with nodes before 0.3.0
            return answer(404, {})
        if path == "/v1/query":
            payload = json.dumps({"tag": self.node.store.current.tag, "applied": None})
            return answer(200, {"answers": [{"from": "n1", "payload": payload}]})
        if self.held == 0:
            self.end_commits()
        self.held = max(0, self.held - 1)
        wire = self.node.start_request(request.method, request.path, request.body or b"", dict(request.headers))
        happens = self.disturb.pop(f"{request.method} {path}", None)
        if happens is not None and (outcome := happens()) is not None:
            return outcome
        if self.held == 0:
            self.end_commits()
        self.node.clock.advance(float(parse_qs(query).get("wait", ["0"])[0]))
        responses = wire.take_responses()
        return Response(responses[0].status, None, responses[0].body) if responses else Lost("no answer in time")

    def end_commits(self) -> None:
        """Let the disk end all commits."""
        while self.journal.commits:
            self.journal.commits.pop(0).callback(None)

    def roll_out(self, every: str = "0.01s") -> tuple[int, str]:
        """Run the command. Return its exit status and what it says."""
        status, _, err = self.run_("rollout", '.release="v2"', "--stages", "100%", "--every", every, "--check", "true")
        return status, err

    def interrupt(self) -> None:
        """Press Ctrl-C while the disk goes on with a commit for a while."""
        self.held = 3
        signal.raise_signal(signal.SIGINT)

    def overtake(self) -> None:
        """Let somebody else write on another host."""
        self.node.store.merge(State(Generation(9), {"release": "v0"}, "n2", 12.5, "ann@n2"), Source.EVENT)


class ByTagTests(DisturbedCase):
    """A cluster with a node of an earlier release."""

    def test_every_check_must_pass(self) -> None:
        for first, second, expected in (("false", "true", 1), ("true", "false", 1), ("true", "true", 0)):
            status = self.run_("rollout", '.release="v2"', "--every", "0.01s", "--check", first, "--check", second)[0]
            assert (status, self.node.store.current.value == OLD) == (expected, expected == 1)

    def test_ctrl_c_during_a_stage_write_rolls_back(self) -> None:
        self.disturb[STAGE] = self.interrupt
        status, err = self.roll_out()
        self.end_commits()
        assert (status, err, self.node.store.current.value) == (130, BACK, OLD)

    def test_ctrl_c_during_the_last_write_rolls_back(self) -> None:
        self.disturb[VALUE] = self.interrupt
        status, err = self.roll_out()
        self.end_commits()
        assert (status, err.endswith(BACK), self.node.store.current.value) == (130, True, OLD)

    def test_a_delayed_last_write_does_not_win(self) -> None:
        """Another node may have got it, and the order of states would prefer it to the old value."""

        def interrupt(_url: str, request: Request) -> None:
            if request.body == canonical(NEW):
                signal.raise_signal(signal.SIGINT)

        self.refuse = interrupt
        assert self.roll_out()[0] == 130
        assert self.node.store.current > State(Generation(7), NEW) > State(Generation(7), OLD)
        assert self.node.store.current.value == OLD

    def test_ctrl_c_does_not_revert_another_write(self) -> None:
        def interrupt() -> None:
            self.overtake()
            self.interrupt()

        self.disturb[STAGE] = interrupt
        status, err = self.roll_out()
        assert (status, "has ended the rollout: ann@n2" in err) == (130, True)
        assert self.node.store.current.value == {"release": "v0"}

    def test_a_lost_response_to_the_last_write_changes_nothing(self) -> None:
        def lose() -> Outcome:
            self.end_commits()
            return Lost("the connection was closed before an answer")

        self.disturb[VALUE] = lose
        status, err = self.roll_out()
        assert (status, self.node.store.current.value) == (0, NEW)
        assert err.endswith("All hosts have the new value\n")

    def test_a_closed_pipe_does_not_roll_back_a_finished_rollout(self) -> None:
        class Closed(io.StringIO):
            def write(self, _: str) -> int:
                raise BrokenPipeError

        words = ("--stages", "100%", "--every", "0.01s", "--check", "true", "--json")
        assert self.run_("rollout", '.release="v2"', *words, out=Closed())[0] == 1
        assert self.node.store.current.value == NEW

    def test_if_the_disk_never_responds_the_command_says_what_to_do(self) -> None:
        self.held = 1000
        with patch.object(writes, "OUTCOME_TIME_MAX_S", 0.0):
            status, err = self.roll_out()
        assert status == 1
        assert "Some hosts may still have the new value" in err
        assert "onevalue rollout --back" in err

    def test_a_refused_stage_leaves_nothing_to_roll_back(self) -> None:
        self.disturb[STAGE] = lambda: answer(403, {"detail": "this token may only read"})
        self.held = 1000
        status, err = self.roll_out()
        assert (status, err) == (1, "onevalue: 403 this token may only read\n")

    def test_a_superseded_write_is_not_reported_as_success(self) -> None:
        self.disturb[VALUE] = self.overtake
        status, err = self.roll_out()
        assert (status, "All hosts" in err) == (3, False)
        assert "has ended the rollout: ann@n2" in err

    def begin_epoch(self) -> None:
        """Begin a new era, as voters do when one of them has a new disk. This one is open, and needs no voters."""
        self.end_commits()
        assert self.node.store.merge(self.node.store.current.in_next_open_era(), Source.EVENT)

    def test_a_new_epoch_does_not_end_a_rollout(self) -> None:
        """Nobody has written, whether it begins before a stage is written, while the command waits, or at the end."""
        for when in (STAGE, "GET /v1/value?wait=", VALUE):
            self.node = WebNode(self.journal, State(Generation(5), dict(OLD), "n2", 12.5))

            def begin_once(_url: str, request: Request, when: str = when) -> None:
                if f"{request.method} {request.path}".startswith(when) and self.node.store.current.era == 0:
                    self.begin_epoch()

            self.refuse = begin_once
            status, err = self.roll_out()
            assert (status, err.endswith("All hosts have the new value\n")) == (0, True), (when, err)
            assert (self.node.store.current.value, self.node.store.current.era) == (NEW, 2)

    def test_ctrl_c_after_a_new_epoch_rolls_back(self) -> None:
        def interrupt() -> None:
            self.begin_epoch()
            self.interrupt()

        self.disturb[STAGE] = interrupt
        status, err = self.roll_out()
        self.end_commits()
        assert (status, err, self.node.store.current.value) == (130, BACK, OLD)

    def test_a_node_that_is_behind_does_not_end_the_rollout(self) -> None:
        """The first node dies after the first stage. The next one hears of the stage a little later."""
        first, second = self.node, WebNode(state=self.node.store.current)
        self.environ["ONEVALUE_URL"] = f"{URL},{OTHER_URL}"
        asked: list[str] = []

        def refuse(url: str, request: Request) -> Outcome | None:
            if url == URL:
                return NotSent("connection refused") if asked or "wait=" in request.path else None
            self.node = second
            asked.append(request.path)
            if len(asked) == 2:
                second.store.merge(first.store.current, Source.EVENT)
            return None

        self.refuse = refuse
        status, err = self.roll_out("0.8s")
        assert (status, second.store.current.value) == (0, NEW), err
