"""The command and the libraries hand a stranded write to their other URLs, in a simulated cluster."""

import json
import tempfile
from pathlib import Path

import pytest

from onevalue.cli.writes.writing import Write
from onevalue.client.blocking import http as wire
from onevalue.client.blocking import plan_runner
from onevalue.client.blocking.nodes import Nodes
from onevalue.client.plans import TIMED_OUT, Lost, NotSent
from onevalue.client.writes.hand_off import HAND_OFF_TIME_MAX_S
from onevalue.common.errors import UnconfirmedError
from onevalue.common.protocol.hand_offs import HAND_OFF_HEADER, HAND_OFF_PATH, SIGNED_STATE
from onevalue.document.paths import patched
from onevalue.store.state import context_of
from tests.support.cli.command_in_memory import json_response
from tests.support.cli.ramp_cluster import DOCUMENT, RampTestCase
from tests.support.cli.summaries import without_summary

FIRST, SECOND, THIRD = URLS = [f"http://10.0.0.{number}:8080" for number in (1, 2, 3)]
ALIAS = "http://second.test:8080"
SWITCH = ("flag", ".shop.nav", "off")
OFF = {"shop": {"nav": {"enabled": False}}}


class HandOffTestCase(RampTestCase):
    """`partition` isolates the first node, which needs seconds to notice. The client reaches all nodes."""

    def setUp(self):
        super().setUp()
        self.environ["ONEVALUE_URL"] = ",".join(URLS)
        self.intercept = lambda _url, _request: None

    def exchange(self, url, request, timeout_s, ca_file):
        self.asked.append((url, request, timeout_s))
        self.member = URLS.index(SECOND if url == ALIAS else url)
        if self.cluster.hosts[self.member].node is None:
            return NotSent("connection refused")
        if self.cluster.hosts[self.member].node.clock.stalled_until > self.cluster.clock.now:
            self.cluster.run_for(timeout_s)
            return Lost(TIMED_OUT)
        return self.intercept(url, request) or super().exchange(url, request, timeout_s, ca_file)

    def succeed(self, *words):
        status, self.out, self.err = self.run_(*words)
        assert status == 0, self.err

    def handed_to(self):
        return sorted(url for url, request, _ in self.asked if request.path == HAND_OFF_PATH)

    def switches(self):
        return [state.value["shop"]["nav"]["enabled"] for state in self.states()]

    def freeze(self, member):
        self.cluster.hosts[member].node.clock.stalled_until = self.cluster.clock.now + 60

    def refuse_hand_offs(self, response):
        self.intercept = lambda _, request: response if request.path == HAND_OFF_PATH else None


class CommandTests(HandOffTestCase):
    def test_a_healthy_cluster_needs_no_hand_off(self):
        self.succeed(*SWITCH)
        assert self.handed_to() == []
        assert without_summary(self.err) == ""

    def test_a_switch_in_the_first_moment_of_a_partition_reaches_all_nodes(self):
        self.partition()
        status, out, err = self.at_terminal(*SWITCH)
        assert status == 0
        assert self.switches() == [False] * 3
        assert out.startswith("written, on 3 of 3 nodes\n")
        assert err == ""

    def test_the_isolated_node_gets_a_switch_that_was_written_elsewhere(self):
        self.environ["ONEVALUE_URL"] = f"{SECOND},{THIRD},{FIRST}"
        self.partition()
        self.succeed(*SWITCH)
        assert self.switches() == [False] * 3

    def test_an_override_is_one_write_and_expires_once(self):
        generation = self.states()[0].generation
        self.partition()
        self.succeed(*SWITCH, "--for", "20s")
        self.heal()
        self.cluster.run_for(15)
        assert self.switches() == [False] * 3
        self.cluster.run_for(30)
        assert self.switches() == [True] * 3
        assert {state.generation for state in self.states()} == {generation + 2}

    def test_an_override_expires_on_both_sides_of_a_partition_without_a_conflict(self):
        self.partition()
        self.succeed(*SWITCH, "--for", "20s")
        self.cluster.run_for(30)
        assert self.switches() == [True] * 3
        self.heal()
        self.cluster.run_for(35)
        assert len({state.digest for state in self.states()}) == 1
        assert not context_of(self.states()[0]).conflicts

    def test_an_undo_is_handed_off(self):
        self.succeed(*SWITCH)
        self.partition()
        self.succeed("undo", "--yes")
        assert self.switches() == [True] * 3

    def test_json_output_has_the_result_and_not_the_signed_state(self):
        self.partition()
        self.succeed(*SWITCH, "--json")
        assert SIGNED_STATE not in self.out
        assert json.loads(self.out)["hand_off"] == {"reached": ["n00001", "n00002"], "missed": {}}

    def test_a_key_of_the_document_is_not_taken_for_the_signed_state(self):
        self.succeed("set", f".{SIGNED_STATE}=text", "--json")
        assert json.loads(self.out)["value"][SIGNED_STATE] == "text"
        assert self.handed_to() == []

    def test_a_repeated_url_gets_it_once(self):
        self.environ["ONEVALUE_URL"] = f"{FIRST},{SECOND},{FIRST},{SECOND}"
        self.partition()
        self.succeed(*SWITCH)
        assert self.handed_to() == [SECOND]

    def test_with_one_url_the_node_is_not_even_asked(self):
        self.environ["ONEVALUE_URL"] = f"{FIRST},{FIRST}"
        self.partition()
        self.succeed(*SWITCH)
        assert not any(HAND_OFF_HEADER in request.headers for _, request, _ in self.asked)

    def test_a_frozen_node_is_named_after_a_bounded_wait(self):
        self.freeze(2)
        self.succeed(*SWITCH)
        assert f"{THIRD} may lack this write" in self.err
        assert SECOND not in self.err
        waits_s = [timeout_s for _, request, timeout_s in self.asked if request.path == HAND_OFF_PATH]
        assert max(waits_s) <= HAND_OFF_TIME_MAX_S

    def test_the_last_survivor_accepts_the_write_with_its_warning(self):
        for host in self.cluster.hosts[1:]:
            self.cluster.crash(host)
        self.succeed(*SWITCH)
        assert self.switches() == [False]
        assert self.err.count("repeat the switch there") == 2
        assert "the other nodes are unreachable" in self.err

    def test_an_older_node_is_named_only_if_it_lacks_the_write(self):
        self.environ["ONEVALUE_URL"] = f"{SECOND},{THIRD},{FIRST}"
        self.refuse_hand_offs(json_response(404, {"detail": "no such path"}))
        self.partition()
        self.succeed(*SWITCH)
        assert f"{FIRST} may lack this write: 404" in self.err
        assert THIRD not in self.err

    def test_a_success_of_another_server_is_no_receipt(self):
        self.refuse_hand_offs(json_response(200, {"ok": True}))
        self.partition()
        self.succeed(*SWITCH)
        assert self.err.count("may lack this write") == 2


class AcknowledgementTests(HandOffTestCase):
    def test_nodes_that_got_the_hand_off_count_without_a_wait_for_the_timeout(self):
        self.partition()
        began_s = self.cluster.clock.now
        self.succeed(*SWITCH, "--ack", "all", "--ack-timeout", "20", "--json")
        assert json.loads(self.out)["acks"] == {"needed": 3, "held": 3}
        assert self.cluster.clock.now - began_s < 3
        assert all(host.disk.state == self.states()[0] for host in self.cluster.hosts)

    def test_two_urls_of_one_node_count_once(self):
        self.environ["ONEVALUE_URL"] = f"{FIRST},{SECOND},{ALIAS}"
        self.partition()
        status, _, err = self.run_(*SWITCH, "--ack", "3")
        assert status == 4
        assert "2 of 3 nodes have the write on disk" in err

    def test_a_node_whose_disk_has_failed_gets_the_write_but_does_not_count(self):
        self.partition()
        self.cluster.hosts[2].disk.broken = "the disk is full"
        assert self.run_(*SWITCH, "--ack", "3")[0] == 4
        assert self.switches() == [False] * 3

    def test_the_write_is_unconfirmed_if_its_node_fails_before_the_count(self):
        self.partition()
        self.intercept = lambda url, request: url == FIRST and request.path == HAND_OFF_PATH and NotSent("refused")
        status, _, err = self.run_(*SWITCH, "--ack", "2")
        assert status == 4
        assert "the write is committed" in err


class OtherCommandTests(HandOffTestCase):
    def apply(self):
        path = Path(self.enterContext(tempfile.TemporaryDirectory())) / "prod.json"
        path.write_text(json.dumps({"shop": {"coupon": "new"}}), "ascii")
        return self.run_("apply", str(path))

    def test_apply_is_handed_off(self):
        self.before_request = lambda request: request.path.startswith("/v1/value?ack") and self.partition()
        status, out, err = self.apply()
        assert status == 0, err
        assert "on 3 of 3 " in out
        assert {state.value["shop"]["coupon"] for state in self.states()} == {"new"}

    def test_apply_still_refuses_at_a_node_that_is_cut_off(self):
        self.partition()
        assert self.apply()[0] != 0
        assert self.states()[0].value == DOCUMENT

    def test_the_rollback_of_a_rollout_is_handed_off(self):
        stage = {"id": "r1", "on": ["n00001"], "old": DOCUMENT, "next": {**DOCUMENT, "new": 1}}
        self.send_json(0, "PUT", "/v1/rollout", stage)
        self.cluster.run_for(1)
        self.partition()
        self.succeed("rollout", "--back")
        assert [state.stage for state in self.states()] == [None] * 3

    def test_the_rollback_of_a_ramp_is_handed_off(self):
        def fail_at_ten_percent(environ):
            if environ["ONEVALUE_PERCENT"] != "10":
                return 0
            self.partition()
            return 1

        self.cluster.connect(1)
        self.check = fail_at_ten_percent
        status, err = self.ramp()
        assert status == 1, err
        assert self.percents() == {0}

    def test_forward_steps_and_tokens_are_not(self):
        self.cluster.connect(1)
        assert self.ramp("10%,50%")[0] == 0
        status, err = self.run_checked("rollout", ".shop.rps=2", "--stages", "50%", "--every", "1s")
        assert status == 0, err
        self.run_("token", "create", "ads")
        assert not any(HAND_OFF_HEADER in request.headers for _, request, _ in self.asked)


class LibraryTestCase(HandOffTestCase):
    def setUp(self):
        super().setUp()
        self.patch(wire, "exchange", self.exchange)
        self.patch(plan_runner, "start_thread", lambda _: False)
        self.nodes = Nodes(URLS)


class LibraryTests(LibraryTestCase):
    def test_a_write_that_a_majority_lacks_is_handed_off(self):
        self.partition()
        written = self.nodes.patch({"rps": 2})
        assert [state.value["rps"] for state in self.states()] == [2] * 3
        assert SIGNED_STATE not in written.document
        assert written.tag == self.states()[1].tag

    def test_the_isolated_node_gets_a_patch_of_a_switch_that_a_majority_has(self):
        self.partition()
        Nodes([SECOND, THIRD, FIRST]).patch(OFF)
        assert self.switches() == [False] * 3

    def test_the_state_of_a_flag_in_flagds_format_is_a_switch_too(self):
        self.partition()
        theme = {"state": "DISABLED", "variants": {"a": "light"}, "defaultVariant": "a"}
        Nodes([SECOND, THIRD, FIRST]).patch({"shop": {"theme": theme}})
        assert self.states()[0].value["shop"]["theme"] == theme

    def test_a_node_that_misses_the_patch_of_a_switch_is_logged(self):
        self.freeze(2)
        with self.assertLogs("onevalue") as logs:
            self.nodes.patch(OFF)
        assert f"{THIRD} may lack this write" in "".join(logs.output)

    def test_one_frozen_node_slows_no_other_write(self):
        self.freeze(2)
        began_s = self.cluster.clock.now
        self.nodes.set({"rps": 2, "checkout": False}, if_match="*")
        self.nodes.patch({"rps": 3, "banner": "true", "retries": 0, "history": [True]})
        assert self.handed_to() == []
        assert self.cluster.clock.now - began_s < 0.25

    def test_an_error_has_no_signed_state_either(self):
        self.partition()
        with pytest.raises(UnconfirmedError) as raised:
            self.nodes.patch(OFF, ack=4, timeout_s=1)
        assert raised.value.document["acks"] == {"needed": 4, "held": 3}
        assert SIGNED_STATE not in json.dumps(raised.value.document)


class MinimalResponseTests(LibraryTestCase):
    def send_kill(self):
        before = self.nodes.whole()
        return Write(OFF, patched(before.value, OFF), "PATCH", before.tag).send_for_metadata(self.nodes)

    def test_a_write_that_needs_no_document_is_handed_off(self):
        self.partition()
        written = self.send_kill()
        assert "value" not in written
        assert written["hand_off"]["missed"] == {}
        assert self.switches() == [False] * 3

    def test_a_write_whose_response_was_lost_is_found_at_the_next_node(self):
        def lose_response(url, request):
            if url != FIRST or request.method != "PATCH":
                return None
            RampTestCase.exchange(self, url, request, 10, None)
            self.cluster.run_for(1)
            return Lost("reset")

        self.intercept = lose_response
        generation = self.states()[0].generation
        assert self.send_kill()["generation"] == generation + 1
        assert {state.generation for state in self.states()} == {generation + 1}
