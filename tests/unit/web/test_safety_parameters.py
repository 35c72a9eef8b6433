"""No route ignores a parameter that another route has for safety."""

import re

from twisted.trial.unittest import SynchronousTestCase

from onevalue.flags.controls import is_off_in
from onevalue.web.watch.watchers import STALENESS_CHECK_INTERVAL_S
from tests.support.features.page_node import JSON, ON_OFF, RULES, PageNode

DOCUMENT = {"shop": {"checkout": True, "limit": 5}, "billing": {"invoices": False}}
STREAMS = ("GET /v1/watch", "POST /v1/watch", "POST /v1/flags", "GET /v1/live", "GET /ofrep/v1/events")
WRITES = ("PUT /v1/value", "PATCH /v1/value")
DRY_RUNS = ("PUT /v1/value/dry-run", "PATCH /v1/value/dry-run")
ROLLOUTS = ("PUT /v1/rollout", "PATCH /v1/rollout", "POST /v1/rollout/promote", "DELETE /v1/rollout")

HONOURED_BY = {
    "max_stale=5": {"GET /v1/value", "GET /v1/value.json", *STREAMS},
    "consistent=yes": {"GET /v1/value"},
    "min_generation=1": {"GET /v1/value"},
    "after_write=x": {"GET /v1/value"},
    "wait=0": {"GET /v1/value"},
    "majority=true": {"GET /readyz"},
    "writable=true": {"GET /readyz"},
    "dry_run=true": set(),
    "dry-run=true": set(),
    "dryRun=All": set(),
    "ttl=60": set(),
    "for=60": {*WRITES, *DRY_RUNS, "PUT /v1/ramp", "POST /v1/page/preview", "POST /v1/page/end"},
    "ack=1": {*WRITES, *DRY_RUNS, *ROLLOUTS, "POST /v1/undo"},
    "if_key=.x": {"PATCH /v1/value", "PATCH /v1/value/dry-run", "POST /v1/page/end"},
}
HONOURED_BY_WRITES = {"pointer=/x": set(), "path=.x": set(), "tag=1": set(), "id=x": {"DELETE /v1/rollout"}}
CONDITIONAL = {*WRITES, *ROLLOUTS, "PUT /v1/rollout/dry-run", "POST /v1/undo"}
CONDITIONS = {"If-Match": {*CONDITIONAL, "GET /set/{newVal}"}, "If-None-Match": CONDITIONAL}


class SafetyParameterTests(SynchronousTestCase):
    def setUp(self):
        self.node = PageNode(DOCUMENT, options=("--ofrep",), expects_others=True)
        self.node.membership.contact_s = 1.0
        self.routes = self.node.router.routes

    def start(self, line, query="", headers=None):
        method, path = re.sub(r"{\w+}", "1", line).split()
        body = b"" if method == "GET" else b"{}"
        return self.node.start_request(method, f"{path}?{query}", body, {**JSON, **(headers or {})})

    def is_refused(self, line, query="", headers=None):
        response = self.start(line, query, headers).take_bytes()
        return response.startswith(b"HTTP/1.1 400") and b"does not take" in response

    def test_each_route_honours_or_refuses_each_parameter(self):
        for query, honouring in HONOURED_BY.items():
            assert {line for line in self.routes if not self.is_refused(line, query)} == honouring, query

    def test_each_write_honours_or_refuses_what_would_narrow_it(self):
        writes = [line for line, route in self.routes.items() if route.is_write]
        for query, honouring in HONOURED_BY_WRITES.items():
            assert {line for line in writes if not self.is_refused(line, query)} == honouring, query
        for name, honouring in CONDITIONS.items():
            assert {line for line in writes if not self.is_refused(line, headers={name: '"1-0"'})} == honouring, name

    def test_a_dry_run_as_a_parameter_writes_nothing(self):
        assert (
            self.node.request("PATCH", "/v1/value?dry_run=true", b'{"shop": {"checkout": false}}', JSON).status == 400
        )
        assert self.node.value == DOCUMENT

    def test_a_kill_is_accepted_with_a_parameter_for_reads(self):
        for _ in range(2):
            self.node.write("PATCH", {"shop": {"checkout": False}}, max_stale=60)
        assert self.node.value["shop"]["checkout"] is False

    def test_false_in_place_of_a_flag_is_accepted_with_a_parameter_for_reads(self):
        for flag in ({"enabled": True, "enabled_for": {"percent": 10}}, ON_OFF, RULES):
            node = PageNode({"shop": {"nav": flag}})
            for _ in range(2):
                node.write("PATCH", {"shop": {"nav": False}}, max_stale=60)
            assert is_off_in(node.value, ("shop", "nav"))

    def test_a_parameter_that_only_bypasses_a_cache_is_ignored(self):
        assert self.node.get("/v1/value.json?_=123").status == 200

    def test_a_stream_ends_when_its_node_becomes_stale_and_does_not_start_again(self):
        program = {"OneValue-Program": "api"}
        for line in STREAMS:
            self.node.membership.contact_s = 1.0
            bounded = self.start(line, "max_stale=5", program)
            unbounded = self.start(line, "", program)
            self.node.clock.pump([STALENESS_CHECK_INTERVAL_S, 0.01])
            assert bounded.value().startswith(b"HTTP/1.1 200"), line
            assert not bounded.value().endswith(b"0\r\n\r\n"), line
            self.node.membership.contact_s = 6.0
            self.node.clock.pump([STALENESS_CHECK_INTERVAL_S, 0.01])
            assert bounded.value().endswith(b"0\r\n\r\n"), line
            assert not unbounded.value().endswith(b"0\r\n\r\n"), line
            assert self.start(line, "max_stale=5", program).value().startswith(b"HTTP/1.1 503"), line

    def test_a_stale_node_gives_an_event_source_no_state(self):
        self.node.membership.contact_s = 6.0
        response = self.node.request("GET", "/v1/watch?max_stale=5", headers={"Accept": "text/event-stream"})
        assert response.status == 200
        assert b"data:" not in response.body
