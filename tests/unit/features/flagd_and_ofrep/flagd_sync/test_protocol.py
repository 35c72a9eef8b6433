"""flagd's sync protocol on an in-memory node: documents, freshness, tokens, slow clients and invalid input."""

import random

from h2.errors import ErrorCodes
from h2.settings import SettingCodes
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.security.tokens import parse_tokens
from onevalue.features.flagd_and_ofrep.flagd_sync import server as sync_server
from onevalue.features.flagd_and_ofrep.flagd_sync.caller_identity import Origin
from onevalue.features.flagd_and_ofrep.flagd_sync.pacing import BURST_DOCUMENTS, INTERVAL_MAX_S, QUIET_MIN_S
from onevalue.features.flagd_and_ofrep.flagd_sync.program_listing import RENEWAL_TIME_MAX_S
from onevalue.features.flagd_and_ofrep.flagd_sync.protocol import (
    CALLS_MAX,
    FRAME_SIZE_MAX,
    OPEN_STREAMS_MAX,
    READ_TIME_MAX_S,
    WAIT_TIME_MAX_S,
    Status,
    SyncConnection,
)
from onevalue.features.flagd_and_ofrep.flagd_sync.server import HOST_CHECK_INTERVAL_S
from onevalue.programs import registry
from onevalue.programs.refusals.refused_programs import REFUSAL_SHOWN_S
from onevalue.programs.streams.records import Ending
from onevalue.programs.tally import Tally
from onevalue.replication.freshness import Freshness
from onevalue.replication.sync_messages import SyncMessage
from onevalue.store.rollout_stage import Stage, staged
from onevalue.store.store import Source, Store
from onevalue.web.access import Access
from tests.support.flags.flagd_messages import GetMetadataResponse
from tests.support.flags.flagd_node import VALUE, Client, SyncTestCase, message, state

FLAGS = {"shop": {"checkout": False}, "shop.checkout": False, "search": True}
READER, OTHER = "r" * 32, "o" * 32
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, PRIORITY, RESET, SETTINGS, PING, WINDOW_UPDATE, CONTINUATION = 0, 1, 2, 3, 4, 6, 8, 9


def frame(kind, payload=b"", stream_id=0, flags=0):
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream_id.to_bytes(4) + payload


class ReceiptTests(SyncTestCase):
    def setUp(self):
        self.start()
        self.tally = self.node.context.program_count.total

    def acknowledge(self, client):
        client.receive()
        client.send()

    def test_only_the_acknowledgement_of_the_newest_document_confirms_it(self):
        client = self.stream(request=message(provider_id="api"))
        self.write({"search": False})
        self.wait(6)
        assert (self.tally().have, self.tally().overdue, self.tally().slowest) == (0, 1, "api on n1")
        self.acknowledge(client)
        assert self.tally().have == 0
        self.acknowledge(client)
        assert (self.tally().have, self.tally().overdue) == (1, 0)

    def test_a_write_outside_the_selector_counts_as_confirmed(self):
        for selector in ("shop", "search"):
            self.acknowledge(self.stream(flagd_selector=selector, user_agent=f"{selector}/1.0"))
        self.write({**VALUE, "search": False})
        assert (self.tally().have, self.tally().slowest) == (1, "search on n1")

    def test_a_write_outside_the_selector_is_confirmed_by_a_late_acknowledgement(self):
        client = self.stream(flagd_selector="shop")
        self.write({**VALUE, "search": False})
        assert self.tally().have == 0
        self.acknowledge(client)
        assert self.tally().have == 1

    def test_only_the_program_takes_itself_out_of_the_count(self):
        reset, lost, invalid, fetch = self.stream(), self.stream(), self.stream(), self.stream(method="FetchAllFlags")
        self.acknowledge(fetch)
        assert self.tally().connected == 3
        self.wait(1)
        reset.h2.reset_stream(1)
        reset.send()
        lost.socket.lose()
        invalid.send(frame(CONTINUATION))
        self.wait(RENEWAL_TIME_MAX_S + 1)
        assert (self.tally().connected, self.tally().disconnected, self.tally().missing) == (0, 2, 1)

    def test_a_program_stays_listed_while_it_renews_its_call(self):
        client = self.stream()
        self.acknowledge(client)
        [stream] = self.service.programs.open
        client.h2.reset_stream(1)
        client.send()
        self.write({"search": False})
        assert (self.tally().have, self.tally().connected) == (0, 1)
        self.wait(6)
        client.call()
        self.acknowledge(client)
        self.wait(RENEWAL_TIME_MAX_S + 1)
        assert (self.tally().have, list(self.service.programs.open)) == (1, [stream])

    def test_a_probe_gets_another_receipt(self):
        client = self.stream()
        self.acknowledge(client)
        [stream] = self.service.programs.open
        self.wait(3)
        stream.probe()
        stream.probe()
        self.acknowledge(client)
        assert (stream.responded_s, len(client.documents())) == (self.reactor.seconds(), 1)

    def test_a_program_whose_host_ignores_a_document_is_missing(self):
        client = self.stream()
        self.patch(sync_server, "silence_s", lambda _: 50.0)
        self.wait(HOST_CHECK_INTERVAL_S + 1)
        assert client.socket.lost
        assert "since its host went silent" in self.tally().unseen

    def test_a_program_that_is_sent_away_gets_an_error_that_it_retries_on_a_new_connection(self):
        self.service.sends_away = lambda name, _: name == "grpc-go"
        client = self.stream()
        assert (client.status(), client.goaway, client.documents()) == (Status.UNAVAILABLE, ErrorCodes.NO_ERROR, [])
        assert self.tally() == Tally()

    def test_a_program_is_also_sent_away_while_it_asks_for_metadata(self):
        self.service.sends_away = lambda *_: True
        client = Client(self.service)
        for method in ("GetMetadata", "SyncFlags"):
            client.h2.send_data(client.begin(method), message(), end_stream=True)
        client.send()
        client.receive()
        assert (client.goaway, self.tally()) == (ErrorCodes.NO_ERROR, Tally())

    def test_a_refused_connection_is_a_problem(self):
        self.service.connections_max = 0
        Client(self.service)
        assert self.tally().gap == "n1 has refused programs"


class DocumentTests(SyncTestCase):
    def setUp(self):
        self.start()

    def test_a_stream_gets_each_change_and_stays_open(self):
        client = self.stream()
        self.write({"search": False})
        self.wait(2 * READ_TIME_MAX_S)
        assert (client.documents(), client.status()) == ([FLAGS, {"search": False}], None)

    def test_connections_share_one_write_of_a_document_in_two_frames(self):
        clients = [self.stream(), self.stream()]
        writes = []
        for client in clients:
            client.receive()
            client.send()
            client.socket.write = writes.append
        self.write({"large": "x" * FRAME_SIZE_MAX})
        first, second = writes
        assert len(first) > FRAME_SIZE_MAX
        assert first is second

    def test_a_negative_window_holds_a_document_back(self):
        client = self.stream()
        client.receive()
        client.h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 0})
        client.send()
        self.write({"search": False})
        assert client.documents() == [FLAGS]
        client.open_windows()
        assert client.documents() == [FLAGS, {"search": False}]

    def test_fetching_ends_after_one_document(self):
        client = self.stream(method="FetchAllFlags")
        assert (client.documents(), client.status()) == ([FLAGS], Status.OK)
        assert self.service.figures().requests == {"SyncFlags": 0, "FetchAllFlags": 1}

    def test_other_methods_are_unimplemented_and_leave_the_connection_usable(self):
        client = self.stream(method="ResolveAll")
        assert (client.status(), client.documents(client.call())) == (Status.UNIMPLEMENTED, [FLAGS])

    def test_a_selector_limits_the_flags_and_the_changes(self):
        clients = [
            self.stream(flagd_selector="shop", request=message(selector="search")),
            self.stream(request=message(selector="flagSetId=shop")),
            self.stream(request=message(b"\x18\x96\x01\x25abcd\x32\x01x", selector=".shop")),  # unknown fields
        ]
        self.write({**VALUE, "search": False, "shopping": True})
        for client in clients:
            assert client.documents() == [{"shop": {"checkout": False}, "shop.checkout": False}]

    def test_the_metadata_is_an_empty_struct_that_is_present(self):
        client = self.stream(method="GetMetadata")
        assert client.status() == Status.OK
        response = GetMetadataResponse.FromString(client.bodies[1][5:])
        assert response.HasField("metadata")
        assert not response.metadata.fields

    def test_a_selector_that_matches_no_flag_is_a_problem_until_it_does(self):
        for selector in ("shpo", "shpo", "shop", ""):
            self.stream(flagd_selector=selector)
        assert self.problems() == ["the flagd selector shpo matches no flag, so 2 programs read their defaults"]
        self.write({**VALUE, "shpo": True})
        assert self.problems() == []

    def test_a_selector_may_have_several_groups_and_each_must_match(self):
        self.write({"a": 1, "b": 2, "c": 3})
        assert self.stream(flagd_selector="c,a,shpo").documents() == [{"a": 1, "c": 3}]
        assert self.problems() == ["the flagd selector shpo matches no flag, so 1 program reads its defaults"]

    def test_an_idle_stream_needs_no_timer(self):
        client = self.stream(flagd_selector="shop")
        client.receive()
        client.send()
        self.wait(2)
        assert self.reactor.getDelayedCalls() == []

    def test_keepalive_pings_are_acknowledged_for_a_day(self):
        client = self.stream()
        client.receive()
        client.send()
        for _ in range(24 * 360):
            self.reactor.advance(10)
            client.send(frame(PING, b"isalive?"))
            assert client.socket.drain() == frame(PING, b"isalive?", flags=1)

    def test_only_the_hosts_of_a_stage_get_its_value(self):
        client = self.stream()
        self.write(staged(VALUE, Stage(("n2",), {"search": False})))
        assert client.documents() == [FLAGS]
        self.write(staged(VALUE, Stage(("n1",), {"search": False})))
        assert client.documents() == [FLAGS, {"search": False}]

    def test_acknowledgements_of_many_documents_are_not_a_flood(self):
        client = self.stream()
        for number in range(250):
            self.write({"number": number})
            client.send(frame(WINDOW_UPDATE, b"\0\0\0\x20") * 8)
        assert len(client.documents()) == 251

    def test_a_stopping_node_records_why_its_streams_end(self):
        self.stream()
        self.service.stopService()
        self.reactor.turn()
        [stream] = self.service.programs.table
        assert stream.ending is Ending.STOPPED

    def test_a_stopping_node_ends_streams_with_a_status_that_is_retried(self):
        client = self.stream()
        stopped = self.service.stopService()
        assert (client.status(), client.goaway) == (Status.UNAVAILABLE, ErrorCodes.NO_ERROR)
        self.reactor.turn()
        self.successResultOf(stopped)
        assert self.reactor.getDelayedCalls() == []


class PacingTests(SyncTestCase):
    def setUp(self):
        self.start(first=state(1, {"number": 0}))
        self.java = self.stream(user_agent="grpc-java-netty/1.75.0")
        self.run_for(10)

    def run_for(self, time_s):
        for _ in range(int(time_s * 8)):
            for _ in range(2):  # an acknowledgement can cause the next PING
                self.java.receive()
                self.java.send()
            self.reactor.pump([0.123, 0.001, 0.001])

    def burst(self, count, **more):
        for number in range(1, count + 1):
            self.write({"number": number, **more})

    def numbers(self, client):
        return [document["number"] for document in client.documents()]

    def test_a_short_burst_is_neither_delayed_nor_repeated(self):
        self.burst(BURST_DOCUMENTS)
        assert self.numbers(self.java) == [0, 1, 2, 3]
        self.run_for(60)
        assert self.numbers(self.java) == [0, 1, 2, 3]

    def test_a_long_burst_skips_to_its_last_document_and_repeats_it_three_times(self):
        self.burst(20)
        assert self.numbers(self.java) == [0, 1, 2, 3]
        self.run_for(1.5)
        assert self.numbers(self.java) == [0, 1, 2, 3, 20]
        self.run_for(200)
        assert self.numbers(self.java) == [0, 1, 2, 3, 20, 20, 20, 20]

    def test_a_provider_that_needs_half_a_minute_for_a_document_gets_the_last_write(self):
        queue = []
        parsed = []
        received = 1
        for second in range(1, 200):
            if second <= 10:
                self.write({"number": second})
            self.run_for(1)
            numbers = self.numbers(self.java)
            queue = [*queue, *numbers[received:]][:5]
            received = len(numbers)
            if second % 30 == 0 and queue:
                parsed.append(queue.pop(0))
        assert parsed == [1, 2, 3, 4, 5, 10]

    def test_single_writes_after_a_burst_do_not_renew_its_repetitions(self):
        self.burst(20)
        for number in range(21, 26):
            self.run_for(20)
            self.write({"number": number})
        self.run_for(200)
        assert self.numbers(self.java)[4:] == [20, 20, 20, 21, 22, 23, 24, 25, 25]

    def test_a_single_write_after_a_burst_is_not_delayed(self):
        self.burst(20)
        self.run_for(QUIET_MIN_S + 2)
        self.write({"number": 99})
        assert self.numbers(self.java)[-1] == 99

    def test_a_lossless_provider_gets_each_document_at_once(self):
        clients = [self.stream(user_agent=f"grpc-{name}/1.0") for name in ("python", "node-js", "go")]
        self.burst(20)
        for client in clients:
            assert self.numbers(client) == list(range(21))

    def test_large_documents_are_sent_less_often(self):
        self.java.open_windows()
        for number in range(1, 6):
            self.write({"number": number, "large": "x" * 120_000, "larger": "x" * 200_000})
            self.java.receive()
        self.run_for(2)
        assert self.numbers(self.java)[-1] == 3
        self.run_for(INTERVAL_MAX_S - 2)
        assert self.numbers(self.java)[-1] == 5

    def test_a_frozen_program_gets_the_repetition_after_it_has_resumed(self):
        for number in range(1, 9):
            self.write({"number": number})
            self.wait(5)
        self.wait(60)
        self.run_for(QUIET_MIN_S - 1)
        assert self.numbers(self.java) == list(range(9))
        self.run_for(2)
        assert self.numbers(self.java) == [*range(9), 8]

    def test_a_document_that_is_held_back_is_not_confirmed(self):
        self.burst(20)
        self.run_for(0.5)
        assert self.service.programs.tally().have == 0
        self.run_for(1)
        assert self.service.programs.tally().have == 1

    def test_a_held_write_that_is_reverted_is_confirmed_without_a_document(self):
        self.burst(4)
        self.write({"number": 3})
        self.run_for(60)
        assert self.numbers(self.java) == [0, 1, 2, 3]
        assert self.service.programs.tally().have == 1


class SlowClientTests(SyncTestCase):
    def setUp(self):
        self.start()
        self.other, self.client = self.stream(flagd_selector="number"), self.stream()

    def write_large_values(self):
        for number in range(10):
            self.write({"number": number, "large": "x" * 100_000})
        assert len(self.other.documents()) == 11

    def test_a_client_without_a_window_skips_to_the_newest_document(self):
        self.write_large_values()
        self.client.open_windows()
        assert [each.get("number") for each in self.client.documents()] == [None, 0, 9]

    def test_a_client_that_does_not_read_its_socket_skips_to_the_newest_document(self):
        self.client.open_windows()
        self.write_large_values()
        assert self.client.socket.unsent() < 100_000
        assert [each.get("number") for each in self.client.documents()] == [None, 0, 9]

    def test_frozen_programs_keep_their_connections_and_get_the_newest_document_when_they_thaw(self):
        without_window = self.stream()
        self.client.open_windows()
        self.write_large_values()
        self.wait(4 * READ_TIME_MAX_S)
        assert self.service.programs.tally().overdue == 3
        without_window.open_windows()
        assert [client.documents()[-1]["number"] for client in (self.client, without_window)] == [9, 9]

    def test_a_stream_without_a_window_is_reset_with_an_error_that_is_retried(self):
        self.patch(registry, "STALLED_MAX", 0)
        self.write_large_values()
        self.client.receive()
        self.wait(READ_TIME_MAX_S + 1)
        assert (self.client.status(), self.other.status()) == (ErrorCodes.INTERNAL_ERROR, None)
        assert self.service.programs.tally().disconnected == 0

    def test_a_client_that_never_reads_is_disconnected_if_there_is_no_room_for_it(self):
        self.patch(registry, "STALLED_MAX", 0)
        self.client.open_windows()
        self.write_large_values()
        self.wait(READ_TIME_MAX_S + 1)
        assert (self.client.socket.lost, self.other.socket.lost) == (True, False)

    def test_a_dropped_client_is_missing_until_it_reconnects(self):
        self.patch(registry, "STALLED_MAX", 0)
        self.client.open_windows()
        self.write_large_values()
        self.other.socket.lose()
        self.wait(READ_TIME_MAX_S + 60)
        assert (self.client.socket.lost, self.node.context.program_count.total().missing_lack) == (True, 1)
        self.stream()
        assert self.node.context.program_count.total().missing == 0


class InvalidInputTests(SyncTestCase):
    def setUp(self):
        self.start()
        self.other = self.stream()

    def tearDown(self):
        self.write({"search": False})
        assert self.other.documents() == [FLAGS, {"search": False}]

    def test_a_wrong_preface_closes_the_connection(self):
        for data in (b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01\x02\x00\x01"):
            socket = Client(self.service).socket
            socket.send(data)
            assert socket.disconnecting

    def test_endless_input_closes_the_connection(self):
        get = b"\x82\x86\x84\x01\x01x"
        floods = {
            "pings": lambda _: frame(PING, bytes(8)),
            "settings": lambda _: frame(SETTINGS),
            "resets": lambda n: frame(HEADERS, get, 2 * n + 1, 4) + frame(RESET, bytes(4), 2 * n + 1),
            "requests": lambda n: frame(HEADERS, get, 2 * n + 1, 5),
            "continuations": lambda n: frame(CONTINUATION if n else HEADERS, b"", 1),
            "empty data": lambda n: frame(DATA, b"", 1) if n else frame(HEADERS, get, 1, 4),
            "body": lambda n: frame(DATA, bytes(100), 1) if n else frame(HEADERS, get, 1, 4),
            "one huge frame": lambda n: bytes(100) if n else b"\xff\xff\xff\x01\x04\0\0\0\x01",
            "priorities": lambda n: frame(PRIORITY, bytes(5), 2 * n + 1),
            "window updates": lambda _: frame(WINDOW_UPDATE, b"\0\0\0\x01"),
            "unknown frames": lambda _: frame(99),
        }
        for name, make in floods.items():
            socket, data = Client(self.service).socket, PREFACE + frame(SETTINGS) + b"".join(map(make, range(2000)))
            for start in range(0, 17_000, 200):
                socket.send(data[start : start + 200])
            assert socket.disconnecting, name
        assert self.service.events["malformed"] == len(floods)

    def test_huge_headers_close_the_connection(self):
        for size in (9000, 30_000):
            client = self.stream(flagd_selector="x" * size)
            assert (client.documents(), client.goaway) == ([], ErrorCodes.ENHANCE_YOUR_CALM)

    def test_one_call_too_many_fails_alone(self):
        client = Client(self.service)
        *admitted, refused = [client.call() for _ in range(CALLS_MAX + 1)]
        assert client.status(refused) == ErrorCodes.REFUSED_STREAM
        assert client.h2.remote_settings.max_concurrent_streams == CALLS_MAX
        assert not client.socket.disconnecting
        client.h2.reset_stream(admitted.pop())
        admitted.append(client.call())
        for stream_id in admitted:
            assert client.documents(stream_id) == [FLAGS]

    def test_a_flood_of_calls_closes_the_connection(self):
        client = Client(self.service)
        for _ in range(OPEN_STREAMS_MAX + 1):
            client.begin()
        client.send()
        assert client.socket.disconnecting

    def test_an_invalid_request_fails_only_its_own_call(self):
        invalid = [b"", b"\x01" + bytes(4), message() * 2, message(selector="x" * 2000)]
        invalid += map(message, [b"\x12\x05ab", b"\x12", b"\x80", b"\x0b", b"\x12" + b"\xff" * 20 + b"\x01"])
        for request in invalid:
            assert self.other.status(self.other.call(request=request)) == Status.INVALID_ARGUMENT, request

    def test_an_unfinished_request_fails_only_its_own_call(self):
        stream_id = self.other.begin()
        self.other.send()
        self.wait(WAIT_TIME_MAX_S + 1)
        assert self.other.status(stream_id) == Status.DEADLINE_EXCEEDED

    def test_a_connection_without_a_complete_call_is_closed(self):
        silent, busy = Client(self.service), Client(self.service)
        silent.socket.reads = False
        for _ in range(int(WAIT_TIME_MAX_S) + 2):
            busy.begin()
            busy.send(frame(PING, bytes(8)))
            self.wait(1)
        assert (silent.socket.lost, busy.socket.lost) == (True, True)

    def test_connections_are_limited_in_total_and_per_host(self):
        limit = self.service.connections_max
        for host, admitted in (("10.0.0.9", limit // 2), ("127.0.0.1", limit // 2 - 1)):
            assert sum(not Client(self.service, host).socket.disconnecting for _ in range(limit)) == admitted

    def test_mutated_input_never_raises(self):
        client, rng = Client(self.service), random.Random(1)
        for method in ("SyncFlags", "GetMetadata", "FetchAllFlags"):
            client.h2.send_data(client.begin(method, content_length="11"), message(selector="shop"), end_stream=True)
        client.h2.reset_stream(1)
        valid = client.h2.data_to_send() + frame(SETTINGS, b"\0\x04\0\0\0\x09") + frame(WINDOW_UPDATE, b"\0\0\1\0", 5)
        for _ in range(500):
            data, connection = bytearray(valid), SyncConnection(self.service, "peer", 0, Origin())
            for _ in range(rng.randrange(1, 3)):
                data[rng.randrange(len(PREFACE), len(data))] = rng.choice([rng.randrange(10), rng.randrange(256)])
            middle = rng.randrange(len(data))
            for part in (data[:middle], data[middle:]):
                connection.receive_data(bytes(part), 0)
                connection.data_to_send(0)
            connection.handle_timer(READ_TIME_MAX_S)
            connection.close(READ_TIME_MAX_S)


class TokenTests(SyncTestCase):
    def start_with(self, tokens, *options, **more):
        self.access = Access(parse_tokens(tokens), is_insecure="--insecure" in options)
        self.start(*options, access=self.access, **more)

    def test_a_stream_needs_a_token_if_reads_do(self):
        self.start_with(f"read {READER}")
        for headers in ({}, {"authorization": f"Bearer {OTHER}"}):
            client = self.stream(**headers)
            assert (client.documents(), client.status()) == ([], Status.UNAUTHENTICATED)
        assert self.stream(authorization=f"Bearer {READER}").documents() == [FLAGS]

    def send_verbatim(self, authorization):
        self.start_with(f"read {READER}")
        self.reasons = []
        self.service.report = lambda _event, _peer, why, *_: self.reasons.append(why)
        client = Client(self.service)
        client.h2.config.normalize_outbound_headers = False
        client.h2.config.validate_outbound_headers = False
        client.call(authorization=authorization)
        return client

    def test_an_empty_token_is_a_problem(self):
        assert self.send_verbatim("Bearer ").status() == Status.UNAUTHENTICATED
        assert len(self.problems()) == 1

    def test_a_token_may_end_in_whitespace(self):
        assert self.send_verbatim(f"Bearer {READER} ").documents() == [FLAGS]

    def test_a_token_in_an_invalid_header_is_not_logged(self):
        self.send_verbatim(f"Bearer {READER}\nshop")
        [reason] = self.reasons
        assert READER not in reason

    def test_refused_clients_are_a_problem_until_they_stop(self):
        self.start_with(f"read {READER}")
        self.stream()
        [problem] = self.problems()
        assert problem.startswith("n1 refuses an unknown program")
        self.wait(REFUSAL_SHOWN_S + 1)
        assert self.problems() == []

    def test_a_provider_that_is_cut_off_is_known_until_it_may_read_again(self):
        self.start_with(f"write {READER}", "--insecure")
        self.stream()
        self.access.tokens = parse_tokens(f"read {READER}")
        self.stream()
        [problem] = self.problems()
        assert problem.startswith("n1 refuses program")
        self.access.tokens = parse_tokens(f"write {READER}")
        assert self.problems() == []

    def test_the_operator_can_opt_out(self):
        self.start_with(f"read {READER}", "--flagd-anonymous")
        assert self.stream().documents() == [FLAGS]

    def test_a_revocation_ends_only_the_streams_that_may_no_longer_read(self):
        self.start_with(f"write {READER}\nwrite {OTHER}", "--insecure")
        clients = [self.stream(), *(self.stream(authorization=f"Bearer {each}") for each in (READER, OTHER))]
        self.access.tokens = parse_tokens(f"read {OTHER}")
        self.write({"search": False})
        found = [(len(each.documents()), each.status()) for each in clients]
        assert found == [(1, Status.UNAUTHENTICATED), (1, Status.UNAUTHENTICATED), (2, None)]

    def test_removing_the_last_read_token_ends_its_stream_and_admits_nobody(self):
        self.start_with(f"read {READER}")
        client = self.stream(authorization=f"Bearer {READER}")
        self.access.tokens = parse_tokens(f"write {OTHER}")
        self.write({"search": False})
        assert client.status() == Status.UNAUTHENTICATED
        assert self.stream().documents() == []

    def test_a_port_for_other_hosts_causes_a_warning(self):
        for address, options, expected in [
            ("8015", ["--flagd-anonymous"], []),
            ("10.0.0.1", ["--flagd-anonymous"], ["is open"]),
            ("10.0.0.1", [], ["is not encrypted"]),
        ]:
            self.start_with(f"read {READER}", *options, address=address)
            assert [each.partition("8015 ")[2].partition(":")[0] for each in self.service.exposure()] == expected


class StartingNodeTests(SyncTestCase):
    def test_a_waiting_stream_gets_the_stored_value_after_the_join_timeout(self):
        self.start("--join-timeout=3", has_peers=True)
        client = self.stream()
        self.wait(2)
        assert (client.documents(), client.status()) == ([], None)
        self.wait(1)
        assert client.documents() == [FLAGS]

    def test_the_initial_value_is_withheld_until_a_write(self):
        self.start(has_peers=True, first=state(0))
        client = self.stream()
        for _ in range(3):
            self.wait(WAIT_TIME_MAX_S + 1)
        assert (client.documents(), client.status()) == ([], Status.UNAVAILABLE)
        assert self.feature.gauges()["onevalue_flags_withheld"][1]
        assert self.problems() == ["flagd clients are waiting for this cluster's first value"]
        client = self.stream()
        self.write({"search": False}, Source.SET)
        assert (client.documents(), self.problems()) == ([{"search": False}], [])

    def test_a_member_that_never_sends_its_changes_delays_the_export_by_the_join_timeout(self):
        self.start("--join-timeout=2", has_peers=True, first=state(9))
        client = self.stream()
        self.node.replicator.sync_messages.send(SyncMessage("n2", False, None, named=state(5).tag))
        self.wait(2)
        assert client.documents() == []
        self.wait(2)
        assert client.documents() == [FLAGS]


class FreshnessTests(SynchronousTestCase):
    def start(self, generation, *, has_peers=True):
        self.store = Store(state(generation))
        return Freshness(self.store, has_peers=has_peers)

    def test_a_node_without_peers_exports_its_initial_value(self):
        freshness = self.start(0, has_peers=False)
        freshness.initial_sync_ended()
        assert freshness.is_fresh

    def test_nothing_is_exported_during_the_initial_sync(self):
        freshness = self.start(1)
        freshness.message_received(SyncMessage("n2", True, state(1)))
        assert not freshness.is_fresh
        freshness.initial_sync_ended()
        assert freshness.is_fresh

    def test_empty_members_export_nothing_until_one_is_written_to(self):
        freshness = self.start(0)
        freshness.message_received(SyncMessage("n2", False, state(0)))
        freshness.initial_sync_ended()
        assert not freshness.is_fresh
        self.store.merge(state(1), Source.EVENT)
        assert freshness.is_fresh

    def test_an_empty_node_that_joins_late_does_not_trust_a_replayed_event(self):
        freshness = self.start(0)
        freshness.initial_sync_ended()
        self.store.merge(state(3), Source.EVENT)
        freshness.stop_waiting()
        assert not freshness.is_fresh
        freshness.message_received(SyncMessage("n2", False, state(3)))
        assert freshness.is_fresh

    def test_a_response_that_only_names_a_concurrent_state_is_not_enough(self):
        freshness = self.start(9)
        freshness.message_received(SyncMessage("n2", False, None, named=state(5).tag))
        freshness.initial_sync_ended()
        assert not freshness.is_fresh
        freshness.message_received(SyncMessage("n2", False, None, named=self.store.current.tag))
        assert freshness.is_fresh
