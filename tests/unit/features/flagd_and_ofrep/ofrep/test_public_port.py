"""`--ofrep-public`: its routes, ETags and limits."""

import os
import re
from inspect import getmodule
from types import SimpleNamespace

from openfeature.contrib.tools.flagd.core.targeting import targeting
from twisted.logger import capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import Status
from onevalue.features.flagd_and_ofrep.ofrep.bulk_queue import WAIT_TIME_MAX_S
from onevalue.features.flagd_and_ofrep.ofrep.listed_flags import ListedFlag, ListedFlags
from onevalue.features.flagd_and_ofrep.ofrep.public_connection import COOKIES_SIZE_MAX
from onevalue.features.flagd_and_ofrep.ofrep.routes import EVENTS, REQUEST_SIZE_MAX
from onevalue.gossip.wire.encryption import Envelope, Keyring
from onevalue.store.rollout_stage import Stage, staged
from onevalue.web.server.connection import LINGER_TIME_MAX_S, REQUEST_TIME_MAX_S
from tests.support.fakes import make_member
from tests.support.flags.ofrep import FLAGS, ON
from tests.support.flags.public_node import PublicNode, body_of, request_bytes, values_in

NAV = {"enabled": True, "enabled_for": {"users": ["ann"]}}
SHOP = {"checkout": True, "nav": NAV, "margin": 12, "browser_flags": ["checkout", "nav"]}
VALUE = {"shop": SHOP}


def with_rule(rule):
    return {"sale": {**ON, "targeting": rule}, "browser_flags": ["sale"]}


def keyed(key):
    return Envelope(keyring=Keyring([key * 32], os.urandom))


def record_calls(test, node, owner, name, cost_s=0.0):
    """Make a method take virtual time, and return a list that grows with each call."""
    calls = []
    method = getattr(owner, name)

    def recording(*arguments):
        calls.append(arguments)
        node.clock.rightNow += cost_s
        return method(*arguments)

    test.patch(owner, name, recording)
    return calls


class RouteTests(SynchronousTestCase):
    def test_a_visitor_gets_the_listed_flags_under_their_whole_names(self):
        node = PublicNode({**VALUE, "flags": {"other": True}})
        assert values_in(node.poll("ann")) == {"shop.checkout": True, "shop.nav": True}
        assert node.visit(f"POST {FLAGS}/shop%2Enav", body_of("bob")).json["value"] is False

    def test_a_visitor_gets_a_childs_variant_and_learns_of_neither_its_pin_nor_its_parent(self):
        split = {"a": 1, "b": 0, "pinned": {"b": {"users": ["ann"]}}, "values": {"off": 0, "a": 1, "b": 2}}
        shop = {**SHOP, "nav": {**NAV, "disabled_for": {"$without": ["shop.secret"]}, "split": split}}
        node = PublicNode({"shop": {**shop, "secret": True}})
        first = node.poll("ann")
        assert values_in(first)["shop.nav.variant"] == 2
        node.receive_value({"shop": {**shop, "secret": False}})
        second = node.poll("ann", first.headers["etag"])
        assert values_in(second) == {"shop.checkout": True, "shop.nav": False, "shop.nav.variant": 0}
        assert not re.search(b"pinned|secret", first.body + second.body)

    def test_an_unlisted_name_looks_like_a_missing_one(self):
        unlisted, missing = (PublicNode(value).visit(f"POST {FLAGS}/shop.margin") for value in (VALUE, 42))
        assert unlisted == missing
        assert unlisted.json["errorCode"] == "FLAG_NOT_FOUND"

    def test_every_other_route_of_the_node_is_absent(self):
        node = PublicNode(VALUE, "--ofrep")
        paths = {re.sub("<.*?>", "x", rule.rule) for rule in node.router.url_map.iter_rules()}
        assert {"/", "/metrics", "/v1/value", EVENTS} <= paths
        for path in paths - {"/readyz", FLAGS, f"{FLAGS}/", f"{FLAGS}/x"}:
            for method in ("GET", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"):
                response = node.visit(f"{method} {path}")
                assert (response.status, response.body) == (404, b""), (method, path)

    def test_an_evaluation_needs_post(self):
        assert PublicNode(VALUE).visit(f"GET {FLAGS}").status == 405

    def test_every_origin_may_poll(self):
        node = PublicNode(VALUE)
        preflight = node.visit(f"OPTIONS {FLAGS}")
        assert preflight.status == 200
        assert preflight.headers["access-control-allow-origin"] == "*"
        assert "ETag" in node.poll().headers["access-control-expose-headers"]

    def test_a_rollout_does_not_reach_browsers(self):
        node = PublicNode(VALUE)
        node.receive_value(staged(VALUE, Stage(("n1",), {"shop": {**SHOP, "checkout": False}})))
        assert node.store.here.value["shop"]["checkout"] is False
        assert values_in(node.poll())["shop.checkout"] is True

    def test_a_node_that_may_be_behind_withholds_its_flags(self):
        node = PublicNode(VALUE, has_peers=True)
        assert node.poll().status == 503
        assert node.visit("GET /readyz").status == 503
        assert node.figures()["withheld"] == 1

    def test_readiness_has_no_details(self):
        response = PublicNode(VALUE).visit("GET /readyz")
        assert (response.status, response.body) == (200, b"")

    def test_the_port_is_not_a_security_warning(self):
        assert "8017" not in str(PublicNode(VALUE).get("/v1/status").json["exposure"])

    def test_the_log_names_the_public_flags(self):
        with capturedLogs() as events:
            PublicNode(VALUE)
        assert any("shop.checkout, shop.nav" in formatEvent(event) for event in events)

    def test_an_unusable_context_still_gets_the_kill_switches(self):
        response = PublicNode(VALUE).visit(body=b'{"context": 7}')
        assert values_in(response) == {"shop.checkout": True, "shop.nav": None}

    def test_a_bug_fails_only_its_request(self):
        node = PublicNode(VALUE)
        bug = self.patch(ListedFlag, "evaluate", None)
        assert node.poll().status == 500
        assert self.flushLoggedErrors(TypeError)
        bug.restore()
        assert node.poll().status == 200


class TagTests(SynchronousTestCase):
    def tag_at(self, value=VALUE, **more):
        return PublicNode(value, serves=False, **more).poll().headers["etag"]

    def test_an_unchanged_poll_evaluates_nothing_even_after_another_write(self):
        node = PublicNode(VALUE)
        tag = node.poll().headers["etag"]
        evaluations = record_calls(self, node, ListedFlag, "evaluate")
        node.receive_value({"shop": {**SHOP, "margin": 13}})
        assert node.poll(tag=tag).status == 304
        assert node.poll(tag=f"W/{tag}").status == 304
        assert evaluations == []

    def test_a_malformed_tag_matches_nothing(self):
        assert PublicNode(VALUE).poll(tag="unquoted").status == 200

    def test_nodes_with_one_key_agree_whatever_the_order_of_their_keys(self):
        reordered = {"shop": dict(reversed({**SHOP, "nav": dict(reversed(NAV.items()))}.items()))}
        assert self.tag_at(envelope=keyed(b"a")) == self.tag_at(reordered, envelope=keyed(b"a"))

    def test_a_visitor_who_guesses_the_document_cannot_compute_the_tag(self):
        assert self.tag_at(envelope=keyed(b"a")) != self.tag_at(envelope=keyed(b"b"))
        assert self.tag_at() != self.tag_at()

    def test_a_rule_that_reads_the_time_is_evaluated_at_each_poll(self):
        for name in ("$flagd.timestamp", {"cat": ["$fla", "gd.time", "stamp"]}):
            node = PublicNode(with_rule({"if": [{">": [{"var": name}, 1060]}, "on", "off"]}))
            self.patch(getmodule(targeting), "time", SimpleNamespace(time=node.clock.seconds))
            tag = node.poll().headers["etag"]
            assert node.poll(tag=tag).status == 304
            node.clock.advance(61)
            assert values_in(node.poll(tag=tag)) == {"sale": True}

    def test_a_failed_rule_is_tried_again(self):
        node = PublicNode(with_rule({"var": "plan"}))
        tag = node.poll(plan="unknown").headers["etag"]
        evaluations = record_calls(self, node, ListedFlag, "evaluate")
        assert node.poll(plan="unknown", tag=tag).status == 304
        assert len(evaluations) == 1


class ReadinessTests(SynchronousTestCase):
    def test_a_node_that_may_have_lost_its_disk_leaves_tabs_their_flags(self):
        node = PublicNode({}, generation=0)
        assert node.poll().status == 503
        assert node.visit(f"POST {FLAGS}/shop.nav").status == 503
        assert node.visit("GET /readyz").status == 200
        node.receive_value({})
        assert node.poll().status == 200

    def test_an_initial_value_may_list_flags(self):
        assert PublicNode(VALUE, generation=0).poll().status == 200

    def test_a_proxy_can_ask_whether_the_node_reaches_a_majority(self):
        node = PublicNode(VALUE)
        failed = make_member("n3", http="http:8080", status=Status.FAILED)
        for second, status in (({}, 200), ({"suspect": True}, 503), ({"status": Status.FAILED}, 503)):
            node.membership.set_members(make_member("n1"), make_member("n2", http="http:8080", **second), failed)
            assert node.visit("GET /readyz?majority=true").status == status
            assert node.visit("GET /readyz").status == 200
        assert node.visit("GET /readyz?majority=perhaps").status == 400


class CookieTests(SynchronousTestCase):
    def request_with(self, *sizes):
        cookies = b"".join(b"Cookie: %b\r\n" % (b"c" * size) for size in sizes)
        return request_bytes(body=body_of("ann")).replace(b"Content-Length", cookies + b"Content-Length")

    def test_cookies_are_discarded_however_they_arrive(self):
        node = PublicNode(VALUE)
        for sizes in ([10], [9000], [8000] * 3, [9000, 10, 9000], [COOKIES_SIZE_MAX * 2 // 3]):
            data = self.request_with(*sizes) * 2
            within_delimiter = data.index(b"\nContent-Length")
            for step in (1460, within_delimiter, len(data)):
                wire = node.visitor()
                for start in range(0, len(data), step):
                    wire.channel.dataReceived(data[start : start + step])
                    assert len(wire.channel._buffer) < 9000
                assert [values_in(response)["shop.nav"] for response in wire.take_responses()] == [True, True]
                wire.lose()

    def test_more_than_any_browser_sends_is_refused(self):
        [response] = PublicNode(VALUE).visitor(self.request_with(COOKIES_SIZE_MAX)).take_responses()
        assert response.status == 431


class LimitTests(SynchronousTestCase):
    HEAD = f"POST {FLAGS} HTTP/1.1\r\nHost: shop.example\r\n".encode()

    def setUp(self):
        self.node = PublicNode(VALUE)

    def assert_refused(self, wire, status):
        assert [response.status for response in wire.take_responses()] == [status]
        wire.channel.dataReceived(b"x" * 100_000)
        assert self.node.port.site.bodies_size <= REQUEST_SIZE_MAX
        self.node.clock.pump([1] * int(LINGER_TIME_MAX_S + 2))
        assert wire.lost
        assert self.node.port.site.bodies_size == 0

    def test_malformed_and_oversized_requests_are_refused_before_their_end(self):
        cases = {
            b"\x16\x03\x01 hello\r\n": 400,
            b"POST /%ff HTTP/1.1\r\nHost: a\r\n\r\n": 400,
            self.HEAD + b"Content-Length: 1\r\nTransfer-Encoding: chunked\r\n\r\n": 400,
            self.HEAD + b"Content-Length: %d\r\n\r\n" % (REQUEST_SIZE_MAX + 1): 413,
            self.HEAD + b"Transfer-Encoding: chunked\r\n\r\n" + b"400\r\n%b\r\n" % (b" " * 1024) * 17: 413,
            b"POST /" + b"x" * 9000: 414,
            self.HEAD + b"A: b\r\n" * 200: 431,
        }
        for data, status in cases.items():
            self.assert_refused(self.node.visitor(data), status)
        assert self.node.figures()["malformed"] == len(cases)

    def test_a_body_that_is_not_json_is_refused(self):
        for path in (FLAGS, f"{FLAGS}/shop.nav"):
            assert self.node.visit(f"POST {path}", b"{").json["errorCode"] == "PARSE_ERROR"

    def test_a_trickle_does_not_extend_the_deadline(self):
        wire = self.node.visitor(self.HEAD + b"Content-Length: 100\r\n\r\n")
        for _ in range(int(REQUEST_TIME_MAX_S)):
            wire.channel.dataReceived(b" ")
            self.node.clock.advance(1)
        self.assert_refused(wire, 408)

    def test_one_proxy_may_fill_the_port_and_the_ordinary_port_reports_it(self):
        for _ in range(self.node.port.connections_max):
            assert self.node.visitor() is not None
        assert self.node.visitor() is None
        assert b'onevalue_ofrep_public_events_total{event="clients_refused"} 1' in self.node.get("/metrics").body

    def test_a_request_that_waits_too_long_is_told_to_retry(self):
        flags = {f"f{number}": NAV for number in range(100)}
        self.node.receive_value({**flags, "browser_flags": [*flags]})
        record_calls(self, self.node, ListedFlag, "evaluate", WAIT_TIME_MAX_S / 200)
        wires = [self.node.visitor() for _ in range(5)]
        for wire in wires:
            wire.channel.dataReceived(request_bytes())
        self.node.clock.turn(20)
        [response] = wires[-1].take_responses()
        assert response.status == 429
        assert "retry-after" in response.headers

    def test_a_visitor_who_has_left_is_not_evaluated(self):
        evaluations = record_calls(self, self.node, ListedFlag, "evaluate", 0.01)
        wires = [self.node.visitor(request_bytes()) for _ in range(10)]
        self.node.clock.turn(2)
        for wire in wires:
            wire.lose()
        self.node.clock.turn(30)
        assert len(evaluations) <= 3

    def test_polls_yield_to_a_write(self):
        poll = request_bytes(body=body_of("ann"), tag=self.node.poll().headers["etag"])
        polls = record_calls(self, self.node, ListedFlags, "not_modified", 0.0002)
        self.node.visitor(poll * 400)

        def polls_in_40_ms():
            polls.clear()
            end_s = self.node.clock.seconds() + 0.04
            while self.node.clock.seconds() < end_s:
                self.node.clock.advance(0.0001)
            return len(polls)

        quiet_count = polls_in_40_ms()
        self.node.receive_value({**VALUE, "other": 1})
        assert 0 < polls_in_40_ms() < quiet_count / 3

    def test_stopping_closes_all_connections(self):
        wire = self.node.visitor(self.HEAD)
        stopped = self.node.port.stopService()
        self.node.clock.pump([1, 1])
        self.successResultOf(stopped)
        assert wire.lost
