"""GET /v1/watch: the events of a stream, and their timing."""

import json

import jsonschema_rs
from twisted.internet.defer import Deferred, FirstError

from onevalue.common.scheduling.scheduler import DONE_PER_TURN, PAUSE_PER_WATCHER_S
from onevalue.common.types import Generation
from onevalue.node.feature import Feature
from onevalue.store.rollout_stage import Stage, staged
from onevalue.store.state import State
from onevalue.store.store import Source
from onevalue.web.server.connection import RESPONSE_TIME_MAX_S
from onevalue.web.server.factory import SWEEP_INTERVAL_S
from onevalue.web.watch.event_stream import HEARTBEAT, RETRY_MS
from onevalue.web.watch.watchers import HEARTBEAT_INTERVAL_S, PREAMBLE
from tests.support.web.node import WATCH, WatchTestCase, WebNode, events, logged_errors, unchunked


class StreamTests(WatchTestCase):
    def test_the_current_state_comes_first(self) -> None:
        data = self.watch(taken=False).take_bytes()
        head, _, body = data.partition(b"\r\n\r\n")
        for line in [
            b"HTTP/1.1 200 OK",
            b"Content-Type: text/event-stream",
            b"Cache-Control: no-store",
            b"X-Accel-Buffering: no",
            b"Transfer-Encoding: chunked",
        ]:
            assert line in head.split(b"\r\n"), line
        content = unchunked(body)
        assert content.startswith(PREAMBLE + b"retry: 2000\n\n")
        assert events(content) == [(self.node.store.current.tag, 42)]

    def test_an_event_is_the_state_on_one_line(self) -> None:
        wire = self.watch()
        state = self.change(43)
        self.settle()
        first, second, *rest = unchunked(wire.take_bytes()).split(b"\n")
        assert (first, rest) == (b"id: " + state.tag.encode(), [b"", b""])
        assert json.loads(second.removeprefix(b"data: ")) == {
            "value": 43,
            "generation": 1,
            "origin": "n2",
            "time": 12.5,
            "tag": state.tag,
            "node": "n1",
        }

    def test_an_event_is_described(self) -> None:
        wire = self.watch()
        self.change(43)
        self.settle()
        line = unchunked(wire.take_bytes()).split(b"\n")[1].removeprefix(b"data: ")
        description = self.node.get("/v1/openapi.json").json
        content = description["paths"]["/v1/watch"]["get"]["responses"]["200"]["content"]["text/event-stream"]
        schema = {**content["schema"]["x-events"]["message"], "components": description["components"]}
        jsonschema_rs.validate(schema, json.loads(line))

    def test_each_change_follows_in_the_next_turn(self) -> None:
        wire = self.watch()
        for value in (1, 2, 3):
            self.change(value)
            self.settle()
            assert self.take_values(wire) == [value]

    def test_a_local_stream_has_the_value_of_this_host_during_a_rollout(self):
        paths = (b"/v1/watch?local=true", b"/v1/watch?local=true&files=true")
        wires = [self.watch(WATCH.replace(b"/v1/watch", path)) for path in paths]
        old, new = {"release": 1}, {"release": 2}
        for hosts, expected in ((("n2",), old), (("n1", "n2"), new), (("n2",), old)):
            self.change(staged(old, Stage(hosts, new)))
            self.settle()
            assert [self.take_values(wire) for wire in wires] == [[expected], [expected]]

    def test_a_local_stream_never_has_the_initial_value_of_a_node_that_joins_others(self):
        self.node = WebNode(clock=self.clock, expects_others=True)
        assert self.node.get("/v1/watch?local=true").status == 503
        self.change(43)
        wire = self.watch(WATCH.replace(b"/v1/watch", b"/v1/watch?local=true"), taken=False)
        assert events(unchunked(wire.take_bytes().partition(b"\r\n\r\n")[2]))[0][1] == 43

    def test_local_writes_are_streamed(self) -> None:
        wire = self.watch()
        assert self.node.put(b"7").status == 200
        self.settle()
        assert self.take_values(wire) == [7]

    def test_the_first_change_of_a_turn_is_sent_at_once_and_the_others_share_an_event(self) -> None:
        wire = self.watch()
        for value in range(100):
            self.change(value)
        self.settle()
        assert self.take_values(wire) == [0, 99]

    def test_a_no_op_wakes_no_watcher(self) -> None:
        wire = self.watch()
        state = self.change(5)
        self.settle()
        assert self.take_values(wire) == [5]
        calls = len(self.node.clock.getDelayedCalls())
        for known in (state, State(Generation(0), 42)):
            assert not self.node.store.merge(known, Source.NOTIFY)
        assert len(self.node.clock.getDelayedCalls()) == calls
        self.settle()
        assert wire.take_bytes() == b""

    def test_a_client_with_the_current_state_gets_only_the_next(self) -> None:
        tag = self.node.store.current.tag.encode()
        wire = self.watch(WATCH[:-2] + b"Last-Event-ID: " + tag + b"\r\n\r\n", taken=False)
        assert unchunked(wire.take_bytes().partition(b"\r\n\r\n")[2]) == PREAMBLE + b"retry: %d\n\n" % RETRY_MS
        self.change(43)
        self.settle()
        assert self.take_values(wire) == [43]

    def test_a_client_with_another_state_gets_the_current_one(self) -> None:
        for last in (b"9-0123456789abcdef", b"", b"\xff", b"nonsense"):
            wire = self.watch(WATCH[:-2] + b"Last-Event-ID: " + last + b"\r\n\r\n", taken=False)
            assert events(unchunked(wire.take_bytes().partition(b"\r\n\r\n")[2])) == [(self.node.store.current.tag, 42)]

    def test_a_head_request_does_not_stream(self) -> None:
        [response] = self.node.dial(WATCH.replace(b"GET", b"HEAD")).take_responses(head=True)
        assert (response.status, response.headers["content-type"]) == (200, "text/event-stream")
        assert self.node.site.traffic.watchers == 0

    def test_http_1_0_has_no_chunks(self) -> None:
        wire = self.watch(b"GET /v1/watch HTTP/1.0\r\n\r\n", taken=False)
        head, _, content = wire.take_bytes().partition(b"\r\n\r\n")
        assert b"chunked" not in head
        assert events(content) == [(self.node.store.current.tag, 42)]
        self.change(43)
        self.settle()
        assert [value for _, value in events(wire.take_bytes())] == [43]

    def test_a_stream_never_times_out(self) -> None:
        wire = self.watch()
        self.node.clock.pump([SWEEP_INTERVAL_S] * int(10 * RESPONSE_TIME_MAX_S))
        assert not wire.lost
        wire.take_bytes()
        self.change(43)
        self.settle()
        assert self.take_values(wire) == [43]


WATCH_AFTER_FILES = WATCH.replace(b"/v1/watch", b"/v1/watch?files=true")


class FileStreamTests(WatchTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.written: list[Deferred[None]] = []
        self.node = WebNode(clock=self.clock, features=[Feature(written=self.write)])

    def write(self) -> Deferred[None]:
        self.written.append(Deferred())
        return self.written[-1]

    def test_a_state_is_sent_once_the_file_has_it(self) -> None:
        wire, other = self.watch(WATCH_AFTER_FILES), self.watch()
        assert self.take_values(wire) == []
        self.written.pop().callback(None)
        assert self.take_values(wire) == [42]
        self.change(43)
        self.settle()
        assert (self.take_values(wire), self.take_values(other)) == ([], [43])
        self.written.pop().callback(None)
        assert (self.take_values(wire), self.written) == ([43], [])

    def test_a_later_state_waits_for_its_own_file(self) -> None:
        wire = self.watch(WATCH_AFTER_FILES)
        for value in (43, 44):
            self.change(value)
            self.settle()
        self.written.pop().callback(None)
        assert self.take_values(wire) == [42]
        self.written.pop().callback(None)
        assert (self.take_values(wire), self.written) == ([44], [])

    def test_a_state_that_the_client_has_is_not_resent(self) -> None:
        known = b"Last-Event-ID: " + self.node.store.current.tag.encode() + b"\r\n\r\n"
        wire = self.watch(WATCH_AFTER_FILES[:-2] + known)
        self.written.pop().callback(None)
        assert self.take_values(wire) == []

    def test_a_disconnected_client_is_sent_nothing(self) -> None:
        wire = self.watch(WATCH_AFTER_FILES)
        wire.lose()
        self.change(43)
        self.written.pop().callback(None)
        assert (wire.take_bytes(), self.written, self.node.site.traffic.watchers) == (b"", [], 0)

    def test_without_files_there_is_no_delay(self) -> None:
        self.node = WebNode(clock=self.clock)
        wire = self.watch(WATCH_AFTER_FILES, taken=False)
        assert events(unchunked(wire.take_bytes().partition(b"\r\n\r\n")[2])) == [(self.node.store.current.tag, 42)]

    def test_an_error_is_logged_and_the_next_change_is_sent(self) -> None:
        wire = self.watch(WATCH_AFTER_FILES)
        self.written.pop().errback(ZeroDivisionError("x"))
        assert len(logged_errors(self, FirstError)) == 1
        self.change(43)
        self.settle()
        self.written.pop().callback(None)
        assert self.take_values(wire) == [43]

    def test_a_non_boolean_parameter_is_rejected(self) -> None:
        assert self.node.get("/v1/watch?files=yes").status == 400


class SliceTests(WatchTestCase):
    def test_only_some_watchers_are_notified_per_turn(self) -> None:
        wires = [self.watch() for _ in range(2 * DONE_PER_TURN + 10)]
        self.change(43)
        notified_counts = []
        for _ in range(4):
            assert self.node.get("/healthz").status == 200
            notified_counts.append(sum(self.take_values(wire) == [43] for wire in wires))
            self.clock.turn()
        assert notified_counts == [DONE_PER_TURN, 0, DONE_PER_TURN, 10]

    def test_watchers_notified_later_get_the_latest_state(self) -> None:
        wires = [self.watch() for _ in range(DONE_PER_TURN + 10)]
        self.change(1)
        self.clock.turn()
        self.change(2)
        self.settle()
        received = [self.take_values(wire) for wire in wires]
        assert received.count([1, 2]) == DONE_PER_TURN
        assert received.count([2]) == 10

    def test_there_is_a_pause_between_two_rounds(self) -> None:
        wires = [self.watch() for _ in range(DONE_PER_TURN)]
        self.change(1)
        self.clock.turn(5)
        for value in (2, 3):
            self.change(value)
            self.clock.turn(5)
            assert {tuple(self.take_values(wire)) for wire in wires} == {(1,) if value == 2 else ()}
        self.node.clock.advance(PAUSE_PER_WATCHER_S * len(wires))
        self.settle()
        assert {tuple(self.take_values(wire)) for wire in wires} == {(3,)}

    def test_watchers_that_disconnect_meanwhile_are_skipped(self) -> None:
        wires = [self.watch() for _ in range(DONE_PER_TURN + 10)]
        self.change(1)
        for wire in wires[:-1]:
            wire.lose()
        self.settle()
        assert self.take_values(wires[-1]) == [1]
        assert logged_errors(self) == []


class HeartbeatTests(WatchTestCase):
    def test_heartbeats_are_sent_periodically(self) -> None:
        wires = [self.watch() for _ in range(DONE_PER_TURN + 1)]
        for _ in range(2):
            self.clock.advance(HEARTBEAT_INTERVAL_S)
            beats = []
            for _ in range(4):
                beats.append([unchunked(wire.take_bytes()) for wire in wires].count(HEARTBEAT))
                self.clock.turn()
            assert beats == [0, DONE_PER_TURN, 1, 0]
        assert HEARTBEAT.startswith(b":")

    def test_a_client_that_does_not_read_gets_none(self) -> None:
        wire = self.stall()
        for value in range(10):
            self.change(value)
            self.settle()
        before = wire.unsent()
        self.node.clock.advance(HEARTBEAT_INTERVAL_S)
        self.settle()
        assert wire.unsent() == before

    def test_no_timer_remains_after_the_last_watcher_disconnects(self) -> None:
        for turns in range(4):
            wires = [self.watch() for _ in range(DONE_PER_TURN + 10)]
            self.change(self.node.store.current.generation)
            self.clock.turn(turns)
            for wire in wires:
                wire.lose()
            assert not self.node.clock.getDelayedCalls()
