"""The response cache: what it holds, for how long, and that cached responses are indistinguishable."""

import re
from typing import Any, ClassVar
from unittest import mock

import pytest
from hypothesis import example, settings
from hypothesis import strategies as st
from twisted.internet.address import IPv4Address, UNIXAddress
from twisted.internet.interfaces import ISSLTransport
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase
from twisted.web.http_headers import Headers
from twisted.web.resource import Resource
from twisted.web.server import NOT_DONE_YET, Request
from zope.interface import directlyProvides

from onevalue.common.security.tokens import parse_tokens
from onevalue.common.types import Generation
from onevalue.store.rollout_stage import Stage, staged
from onevalue.store.state import State
from onevalue.store.store import Source
from onevalue.web.access import Access
from onevalue.web.server.connection import IDLE_TIME_MAX_S, REQUEST_TIME_MAX_S
from onevalue.web.server.response_cache import (
    CACHE_SIZE_MAX,
    ENTRY_OVERHEAD_SIZE,
    TRACE_HEADERS,
    ContactSample,
    ResponseCache,
    mark_cacheable,
)
from tests.fuzz import fuzz_reads
from tests.fuzz.fuzz_reads import BARE, GET, OTHERS, PUT, SET, VALUE
from tests.support.fakes import FakeMembership, make_member
from tests.support.seeds import given
from tests.support.store.journals import SlowJournal
from tests.support.web.node import PausingWire, Response, WebNode, Wire, logged_errors
from tests.support.web.twins import Twins

HOST = "192.168.1.1"
"""The address of the node, as `StringTransport` gives it."""


class CacheTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.clock.advance(1_700_000_000.25)
        self.table = ResponseCache(self.clock.seconds)
        assert self.table.lookup(HOST, b"") is None, "it knows in which second it is"

    def test_entries_are_keyed_by_request_bytes_and_address(self) -> None:
        self.table.add(HOST, GET, b"42")
        assert self.table.lookup(HOST, GET) == b"42"
        for host, request in [(HOST, GET[:-1]), (HOST, GET + b"G"), (HOST, GET.lower()), ("127.0.0.1", GET)]:
            assert self.table.lookup(host, request) is None

    def test_the_cache_is_cleared_every_wall_clock_second(self) -> None:
        for step_s in (0.75, 1.0, -5.0):
            self.table.add(HOST, GET, b"42")
            self.clock.rightNow += step_s  # advance() goes only forward
            assert self.table.lookup(HOST, GET) is None
        self.table.add(HOST, GET, b"42")
        self.clock.advance(0.9)
        assert self.table.lookup(HOST, GET) == b"42"

    def test_clear_removes_all_entries(self) -> None:
        self.table.add(HOST, GET, b"42")
        self.table.clear()
        assert (self.table.lookup(HOST, GET), len(self.table)) == (None, 0)

    def test_the_oldest_entries_are_evicted_to_stay_within_the_total_size(self) -> None:
        quarter = b"." * (CACHE_SIZE_MAX // 4 - ENTRY_OVERHEAD_SIZE - 1)
        for key in b"abcd":
            self.table.add(HOST, bytes([key]), quarter)
        assert (len(self.table), self.table.size) == (4, CACHE_SIZE_MAX)
        self.table.add(HOST, b"e", quarter * 2)
        assert [key for key in "abcde" if self.table.lookup(HOST, key.encode())] == ["c", "d", "e"]
        self.table.clear()
        assert self.table.size == 0

    def test_tiny_entries_are_bounded_too(self) -> None:
        for number in range(CACHE_SIZE_MAX // ENTRY_OVERHEAD_SIZE):
            self.table.add(HOST, b"%d" % number, b"")
        assert self.table.lookup(HOST, b"0") is None

    def test_a_response_larger_than_the_cache_is_not_kept(self) -> None:
        self.table.add(HOST, GET, b"." * CACHE_SIZE_MAX)
        assert (len(self.table), self.table.size) == (0, 0)


class ContactSampleTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.clock.advance(1000.25)
        self.membership = FakeMembership()
        self.renewals: list[float] = []
        renewed = lambda: self.renewals.append(self.clock.seconds())  # noqa: E731  # said in one line
        self.contact = ContactSample(self.membership, self.clock.seconds, renewed)
        assert self.contact.last_contact_s() is None

    def test_a_sample_is_shown_until_the_second_ends(self) -> None:
        self.membership.contact_s = 0.5
        self.clock.advance(0.5)
        assert self.contact.last_contact_s() is None
        self.clock.advance(0.25)
        assert self.contact.last_contact_s() == 0.5
        self.membership.contact_s = 0.625
        assert self.contact.last_contact_s() == 0.5
        assert self.renewals == [1000.25, 1001.0]

    def test_a_change_of_the_members_ends_it_sooner(self) -> None:
        self.membership.contact_s = 0.0
        self.membership.set_members(make_member("n1"), make_member("n2"))
        assert self.renewals == [1000.25, 1000.25]
        assert self.contact.last_contact_s() == 0.0


class LateResource(Resource):
    isLeaf = True

    def __init__(self) -> None:
        super().__init__()
        self.waiting: list[Request] = []

    def render(self, request: Request) -> int:
        mark_cacheable(request)
        self.waiting.append(request)
        return NOT_DONE_YET


class TeapotResource(Resource):
    isLeaf = True

    def render(self, request: Request) -> bytes:
        mark_cacheable(request)
        request.setResponseCode(418)
        return b"short and stout"


class SecureWire(Wire):
    def setTcpNoDelay(self, enabled: bool) -> None:
        """See ITCPTransport."""


class CachingTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.node = WebNode()
        self.table = self.node.site.response_cache
        self.wire = self.node.dial()

    def send_request(self, *reads: bytes) -> bytes:
        for data in reads:
            self.node.send(self.wire, data)
        return self.wire.take_bytes()

    @property
    def count(self) -> int:
        return self.node.site.traffic.requests_remembered

    def test_a_repeated_request_gets_the_same_bytes(self) -> None:
        for request in (VALUE, GET, BARE):
            first = self.send_request(request)
            assert first.startswith(b"HTTP/1.1 200 OK\r\n")
            assert self.send_request(request) == first
            assert self.node.dial(request).take_bytes() == first
        assert (self.count, len(self.table)) == (6, 3)
        assert self.node.get("/v1/status").json["http"]["requests_remembered"] == 6

    def test_only_responses_marked_as_cacheable_are_cached(self) -> None:
        remembered = [
            BARE,
            b"HEAD /get HTTP/1.1\r\nHost: n1\r\n\r\n",
            b"GET /get HTTP/1.0\r\n\r\n",
            b"GET /get HTTP/1.1\r\nHost: n1\r\nConnection: close\r\n\r\n",
            b"GET /get HTTP/1.1\r\nHost: n1\r\nAccept: a,\r\n b\r\n\r\n",
        ]
        remembered += [request for request in OTHERS if b"If-None-Match" in request or b"?pointer= " in request]
        for request in OTHERS:
            self.node.dial(request)
            assert len(self.table) == (request in remembered), request
            self.table.clear()

    def test_a_write_is_not_looked_up(self) -> None:
        with mock.patch.object(self.table, "lookup", wraps=self.table.lookup) as lookup:
            assert self.send_request(PUT, PUT).count(b"200 OK") == 2
            assert lookup.mock_calls == []
            assert self.send_request(GET + PUT).count(b"200 OK") == 2
            assert [call.args[1] for call in lookup.mock_calls] == [GET + PUT, GET]

    def test_a_deferred_response_is_not_cached(self) -> None:
        """The state may have changed since."""
        late = LateResource()
        self.node.site.resource = late
        self.send_request(GET)
        late.waiting[0].write(b"late")
        late.waiting[0].finish()
        assert b"late" in self.wire.take_bytes()
        assert len(self.table) == 0

    def test_an_error_is_not_cached(self) -> None:
        self.node.site.resource = TeapotResource()
        assert self.send_request(GET).endswith(b"stout")
        assert len(self.table) == 0

    def test_a_change_of_the_state_is_seen_at_once(self) -> None:
        assert self.send_request(GET, GET, SET, GET, PUT, GET).count(b"\r\n\r\n42") == 2
        assert self.send_request(GET + SET + GET).endswith(b"\r\n\r\n7")
        self.node.store.merge(State(Generation(99), 5), Source.EVENT)
        assert self.send_request(GET).endswith(b"\r\n\r\n5")

    def test_date_and_last_contact_are_right_in_each_second(self) -> None:
        dates = []
        for _ in range(3):
            self.node.membership.contact_s = self.node.clock.seconds()
            self.send_request(VALUE)
            [response] = (self.node.dial(VALUE)).take_responses()
            assert response.json["last_contact_s"] == self.node.clock.seconds()
            dates.append(response.headers["date"][-6:])
            self.node.clock.advance(1.0)
        assert self.count == 3
        assert dates == ["20 GMT", "21 GMT", "22 GMT"]

    def test_a_split_request_bypasses_the_cache(self) -> None:
        whole = self.send_request(GET)
        for cut in range(1, len(GET)):
            assert self.send_request(GET[:cut], GET[cut:]) == whole
        assert self.count == 0
        assert self.send_request(GET) == whole
        assert self.count == 1

    def test_pipelined_requests_are_served_from_the_cache(self) -> None:
        none = b"GET /none HTTP/1.1\r\nHost: n1\r\n\r\n"
        for data, statuses in [
            (VALUE + GET + none + VALUE + GET + GET[:7], [200, 200, 404, 200, 200]),
            (GET[7:], [200]),
        ]:
            self.node.send(self.wire, data)
            assert [response.status for response in self.wire.take_responses()] == statuses
        assert self.count == 2
        assert self.send_request(GET * 10).count(b"200 OK") == 10
        assert self.count == 12
        assert self.send_request(GET * 10 + GET[:9], GET[9:] + GET * 10).count(b"200 OK") == 21
        assert self.count == 32, "all but the one that was cut"

    def test_the_rest_of_a_request_is_not_mistaken_for_the_next(self) -> None:
        body = b"POST /get HTTP/1.1\r\nHost: n1\r\nContent-Length: %d\r\n\r\n" % len(GET)
        assert self.send_request(GET, b"\r\n", GET).count(b"200 OK") == 2
        assert self.send_request(body, GET).count(b"200 OK") == 1
        assert self.send_request(body + GET + GET).count(b"200 OK") == 2
        head = b"POST /get HTTP/1.1\r\nHost: n1\r\nContent-Length: 65536\r\n\r\n"
        assert self.send_request(head[:9], head[9:] + b"\r\n\r\n" * 8192, b"\r\n\r\n" * 8192, GET).count(b"200 OK") == 2

    def test_input_that_arrives_during_a_request_is_handled_separately(self) -> None:
        journal = SlowJournal()
        self.node = WebNode(journal)
        self.wire = self.node.dial()
        assert self.send_request(GET, SET, GET + b"\r\n").count(b"200 OK") == 1
        journal.commits[0].callback(None)
        assert self.wire.take_bytes().endswith(b"\r\n\r\n7")
        self.node.dial(GET)  # caches the response
        assert self.send_request(GET, b"\r\n", GET).count(b"200 OK") == 2

    def test_a_client_that_does_not_read_gets_no_more_responses(self) -> None:
        self.send_request(GET)
        wire = self.node.connect(kind=PausingWire)
        assert wire is not None
        assert wire.channel is not None
        for data in (GET * 3, GET):
            self.node.send(wire, data)
        assert (len(wire.take_responses()), wire.producerState) == (1, "paused")
        for _ in range(3):
            wire.channel.resumeProducing()
            assert len(wire.take_responses()) == 1
        wire.channel.resumeProducing()
        assert (wire.take_bytes(), wire.producerState) == (b"", "producing")

    def test_a_cached_response_resets_the_idle_timeout(self) -> None:
        other = self.node.dial()
        for _ in range(3):
            self.node.clock.pump([1.0] * int(IDLE_TIME_MAX_S - 2))
            self.node.send(other, GET)
            assert self.send_request(GET).endswith(b"42")
        assert self.count == 3
        self.send_request(GET, GET[:5])
        self.node.clock.pump([1.0] * int(REQUEST_TIME_MAX_S + 1))
        assert b"408" in self.wire.take_bytes()

    def test_a_closing_connection_gets_no_more_responses(self) -> None:
        for last in (b"nonsense\r\n\r\n", b"GET /get HTTP/1.1\r\nHost: n1\r\nConnection: close\r\n\r\n"):
            self.send_request(GET)
            wire = self.node.dial(GET)
            wire.reads = False  # the close waits
            wire.take_bytes()
            self.node.send(wire, last)
            wire.take_bytes()
            self.node.send(wire, GET)
            assert wire.take_bytes() == b""
        assert self.send_request(GET).endswith(b"42")

    def test_a_stopping_server_bypasses_the_cache(self) -> None:
        self.send_request(GET)
        self.node.send(self.wire, GET[:-2])
        idle = self.node.dial()
        self.node.site.stop(1.0)
        assert len(self.table) == 0
        self.node.send(self.wire, GET[-2:])
        assert b"Connection: close" in self.wire.take_bytes()
        self.node.send(idle, GET)
        assert (idle.take_bytes(), len(self.table)) == (b"", 0)

    def test_each_node_address_has_its_own_entries(self) -> None:
        """`HostCheck` depends on the local address."""
        self.send_request(GET)
        wire = Wire(self.node.clock, "10.0.0.9")
        wire.hostAddr = IPv4Address("TCP", "127.0.0.1", 8080)
        self.open(wire)
        assert (self.count, len(self.table)) == (0, 2)

    def test_tls_and_unix_sockets_use_the_cache(self) -> None:
        secure, local = SecureWire(self.node.clock, "10.0.0.9"), Wire(self.node.clock, "10.0.0.9")
        directlyProvides(secure, ISSLTransport)
        local.hostAddr = UNIXAddress(b"/run/x")
        for wire in (secure, local):
            self.open(wire)
            self.node.send(wire, GET)
        assert (self.count, len(self.table)) == (2, 2)

    def open(self, wire: Wire) -> None:
        wire.channel = self.node.site.buildProtocol(wire.peer)
        assert wire.channel is not None
        wire.channel.makeConnection(wire)
        self.node.send(wire, GET)
        assert wire.take_bytes().endswith(b"42")


class DocumentTests(SynchronousTestCase):
    DOCUMENT: ClassVar = {"limit": 1, "padding": "x" * 55_000}
    LIMIT = "/v1/value.json?pointer=/limit"

    def setUp(self) -> None:
        self.node = WebNode(state=State(Generation(1), self.DOCUMENT))

    def cached(self, path: str, **headers: str) -> Response:
        response, hits = self.node.get(path, **headers), self.node.site.traffic.requests_remembered
        assert self.node.get(path, **headers) == response
        assert self.node.site.traffic.requests_remembered == hits + 1
        return response

    def merge(self, value: Any) -> None:
        assert self.node.store.merge(State(Generation(self.node.store.current.generation + 1), value), Source.EVENT)

    def test_a_large_document_is_cached(self) -> None:
        assert self.cached("/v1/value.json").json == self.DOCUMENT
        assert self.cached("/v1/value").json["value"] == self.DOCUMENT

    def test_each_pointer_has_its_own_entry_until_the_next_write(self) -> None:
        assert self.cached(self.LIMIT).json == 1
        assert self.cached("/v1/value.json?pointer=/padding").json == self.DOCUMENT["padding"]
        self.merge({"limit": 2})
        assert self.cached(self.LIMIT).json == 2
        assert self.node.get("/v1/value.json?pointer=/padding").status == 404

    def test_errors_and_other_parameters_are_not_cached(self) -> None:
        for path in ("value.json?pointer=/none", "value.json?pointer=x", "value.json?pointer=&t=1", "value?wait=0"):
            self.node.get(f"/v1/{path}")
        assert len(self.node.site.response_cache) == 0

    def test_requests_with_unique_headers_stay_within_the_total_size(self) -> None:
        for number in range(100):
            assert self.node.get("/v1/value.json", X_Other=str(number)).status == 200
        assert 55_000 * len(self.node.site.response_cache) < CACHE_SIZE_MAX < 55_000 * 100

    def test_a_conditional_request_gets_304_until_its_key_changes(self) -> None:
        tags = {path: self.cached(path).headers["etag"] for path in (self.LIMIT, "/v1/value.json", "/v1/value")}

        def statuses() -> list[int]:
            return [self.cached(path, If_None_Match=tag).status for path, tag in tags.items()]

        assert statuses() == [304, 304, 304]
        assert self.cached(self.LIMIT).json == 1, "a client without the tag still gets the body"
        assert self.node.get(self.LIMIT, If_Match='"other"').status == 412
        self.merge({"limit": 1})
        assert statuses() == [304, 200, 200]
        self.merge({"limit": 2})
        assert statuses() == [200, 200, 200]

    def test_a_cached_read_follows_the_stages_of_a_rollout(self) -> None:
        for hosts, limit in ((("n2",), 1), (("n2", "n1"), 2)):
            assert self.cached(self.LIMIT).json == 1
            self.merge(staged({"limit": 1}, Stage(hosts, {"limit": 2})))
            assert self.cached(self.LIMIT).json == limit
        self.merge({"limit": 1})  # the rollout is aborted
        assert self.cached(self.LIMIT).json == 1

    def test_a_cached_read_needs_a_valid_token(self) -> None:
        ann, bob = "a" * 16, "b" * 16
        access = Access(parse_tokens(f"read {ann}\nread {bob}"))
        self.node = WebNode(state=State(Generation(1), self.DOCUMENT), access=access)
        assert self.cached(self.LIMIT, Authorization=f"Bearer {ann}").json == 1
        assert self.node.get(self.LIMIT).status == 401
        assert self.node.get(self.LIMIT, Authorization=f"Bearer {'c' * 16}").status == 401
        access.tokens = parse_tokens(f"read {bob}")
        assert self.node.get(self.LIMIT, Authorization=f"Bearer {ann}").status == 401


class DifferentialTests(SynchronousTestCase):
    requests = st.sampled_from([GET, GET, GET, VALUE, VALUE, BARE, BARE, *OTHERS])
    streams = st.lists(requests, max_size=6).map(b"".join)
    numbers = st.integers(0, 1)
    steps = st.lists(
        st.one_of(
            st.tuples(st.just("send"), numbers, st.one_of(requests, streams)),
            st.tuples(st.just("send_cut"), numbers, streams, st.lists(st.integers(0, 400), max_size=4)),
            st.tuples(st.just("learn"), st.integers(0, 9)),
            st.tuples(st.just("pass_time"), st.sampled_from([0.25, 0.5, 1.0, REQUEST_TIME_MAX_S, IDLE_TIME_MAX_S])),
            st.tuples(st.just("read"), numbers),
            st.tuples(st.just("set_last_contact"), st.sampled_from([None, 0.5, 2.0])),
        ),
        max_size=12,
    )

    @pytest.mark.slow
    @settings(max_examples=150, deadline=None)
    @given(st.sampled_from([Wire, PausingWire]), steps)
    @example(PausingWire, [("send", number, b"GET /get HTTP/1.0\r\n\r\n") for number in (0, 1)])
    def test_cached_and_uncached_servers_send_the_same_bytes(
        self, kind: type[Wire], steps: list[tuple[Any, ...]]
    ) -> None:
        twins = Twins(kind)
        for _ in range(2):
            twins.connect()
        for what, *details in steps:
            getattr(twins, what)(*details)
        twins.finish()
        assert logged_errors(self) == []

    def test_nothing_reads_a_header_that_the_cache_ignores(self):
        """A lookup by name, or a walk over all headers, would make a shared response depend on one."""
        looked_up, walked = set(), []

        def spy(method):
            def lookup(headers, name, *default):
                looked_up.add(name.encode() if isinstance(name, str) else name)
                return method(headers, name, *default)

            return lookup

        def walk(headers, method=Headers.getAllRawHeaders):
            walked.extend(name for name, _ in method(headers))
            return method(headers)

        spies = {"getRawHeaders": spy(Headers.getRawHeaders), "hasHeader": spy(Headers.hasHeader)}
        with mock.patch.multiple(Headers, **spies, getAllRawHeaders=walk):
            for access in (Access(), Access(parse_tokens(f"read {'r' * 32}"))):
                node = WebNode(access=access)
                for path in ("/get", "/v1/value", "/v1/value.json", "/v1/value.json?pointer="):
                    assert node.get(path, Traceparent="00-ab-01", Authorization=f"Bearer {'r' * 32}").status == 200
        assert b"Authorization" in looked_up
        assert [name for name in (*looked_up, *walked) if re.fullmatch(TRACE_HEADERS, name.lower())] == []

    def test_trace_headers_share_an_entry_only_if_the_response_is_the_same(self) -> None:
        line = b"\r\nX-Request-Id: 1"
        shared = [line, b"\r\nTRACEPARENT:00-ab-01", b"\r\nbaggage: a=1, b=2", b"\r\nb3:"]
        tails = [b"\0", b"\n", b"\rx", b"\xff", b"\r\n x", b"\nHost: n2", b"\r\nHost: n2", b"x" * 8100, b"x" * 8200]
        tails += [b"\r\nContent-Length: 5", b"\r\nTransfer-Encoding: chunked", b"\r\nConnection: close"]
        tails += [b"\r\nIf-None-Match: *", line * 98, line * 99, (line + b"x" * 6000) * 3, b"\r\nb3 : 1"]
        twins = Twins()
        for headers in shared:
            twins.send(twins.connect(), BARE[:-4] + headers + b"\r\n\r\n")
        assert twins.remembering.site.traffic.requests_remembered == len(shared) - 1
        for tail in tails * 2:
            twins.send(twins.connect(), BARE[:-4] + line + tail + b"\r\n\r\n" + GET)
        twins.finish()

    @pytest.mark.slow
    def test_the_fuzzer_seeds_hit_the_cache(self) -> None:
        """Otherwise the comparison would find nothing."""
        made: list[Twins] = []

        def make(kind: type[Wire]) -> Twins:
            made.append(Twins(kind))
            return made[-1]

        self.patch(fuzz_reads, "Twins", make)
        for seed in fuzz_reads.TARGET.seeds():
            fuzz_reads.run(seed)
        counts = [twins.remembering.site.traffic.requests_remembered for twins in made]
        assert sum(count > 0 for count in counts) > len(counts) / 2
