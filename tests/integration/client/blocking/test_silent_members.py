"""The blocking client with members that accept a connection, and then send nothing."""

import asyncio
import os
import socket
import threading
import time
import traceback
from unittest import mock

import pytest

from onevalue import Nodes, RefusedError, UnreachableError, aio
from onevalue.client.node_choice import policy as node_choice
from onevalue.client.streams import reconnection
from onevalue.client.streams.reconnection import HEDGE_AFTER_S
from tests.lab.command_process import NOBODY
from tests.support.client.blocking_client import FROZEN, PATIENCE_S, BlockingClientTestCase, stream_of, wait_until
from tests.support.client.scripted_node import event, raw_response, scripted_node, state_json


class WatchTests(BlockingClientTestCase):
    hedge_after_s = HEDGE_AFTER_S

    def test_the_next_member_is_tried_and_the_frozen_one_is_then_closed(self):
        frozen = self.member(FROZEN)
        healthy = self.member(stream_of(1, "healthy"))
        assert self.watch(frozen.url, healthy.url, default="default").value == "healthy"
        assert frozen.connection().closed.wait(PATIENCE_S / 2)
        assert self.take_log() == []

    def test_a_slow_member_can_still_win(self):
        slow = self.member(FROZEN)
        frozen = self.member(FROZEN)
        watched = self.watch(slow.url, NOBODY, frozen.url)
        watched.observe(lambda _: None)
        attempt = frozen.connection()
        slow.send(stream_of(1, "slow"))
        assert watched.value == "slow"
        assert attempt.closed.wait(PATIENCE_S / 2)

    def test_a_single_address_is_tried_again(self):
        balancer = self.member(FROZEN, stream_of(1, "healthy"))
        assert self.watch(balancer.url, default="default").value == "healthy"

    def test_asyncio_tries_the_next_member_too(self):
        urls = f"{self.member(FROZEN).url},{self.member(stream_of(1, 'healthy')).url}"
        with mock.patch.dict(os.environ, {"ONEVALUE_URL": urls}):
            watched = asyncio.run(aio.watch("default"))
        self.addCleanup(watched.stop)
        assert watched.value == "healthy"

    def test_stop_closes_an_attempt_without_a_response(self):
        frozen = self.member(FROZEN)
        watched = self.watch(frozen.url, default="default")
        watched.observe(lambda _: None)
        attempt = frozen.connection()
        watched.stop()
        assert attempt.closed.wait(PATIENCE_S / 2)
        assert watched.value == "default"


class DnsTests(BlockingClientTestCase):
    hedge_after_s = 0.001

    def setUp(self):
        super().setUp()
        self.lookups = []
        self.is_dns_up = threading.Event()
        self.addCleanup(self.is_dns_up.set)
        resolve = socket.getaddrinfo

        def lookup(host, *arguments, **keywords):
            if host == "flags.test":
                self.lookups.append(host)
                self.is_dns_up.wait()
            return resolve("127.0.0.1", *arguments, **keywords)

        self.patch(socket, "getaddrinfo", lookup)

    def test_no_attempt_begins_while_an_earlier_one_waits_for_the_same_name(self):
        self.patch(reconnection, "HEDGE_AFTER_MAX_S", 0.02)
        frozen = self.member(FROZEN)
        self.watch(NOBODY.replace("127.0.0.1", "flags.test"), frozen.url).observe(lambda _: None)
        wait_until(lambda: self.lookups)
        frozen.connection(len(frozen.connections) + 10)
        assert len(self.lookups) < 5  # the thread of an attempt may start late

    def test_a_receipt_needs_no_lookup(self):
        self.patch(reconnection, "HEDGE_AFTER_S", PATIENCE_S)
        member = self.member(stream_of(1, "first"))
        self.is_dns_up.set()
        watched = self.watch(member.url.replace("127.0.0.1", "flags.test"))
        assert watched.value == "first"
        self.is_dns_up.clear()
        member.send(b"event: receipts\ndata: s1\n\n" + event(2, "second"))
        assert b"POST /v1/heartbeat" in member.connection(1).request


class GetTests(BlockingClientTestCase):
    def test_a_frozen_member_is_passed_over_long_before_its_timeout(self):
        frozen = self.member(FROZEN, raw_response(503, {}))
        healthy = self.member(raw_response(200, state_json(1, "healthy")))
        client = Nodes([frozen.url, healthy.url], timeout_s=PATIENCE_S)
        started_s = time.monotonic()
        assert client.get().value == "healthy"
        assert time.monotonic() - started_s < PATIENCE_S
        assert client.urls[0] == healthy.url

    def test_a_slow_member_gets_the_full_timeout_if_no_other_responds(self):
        self.patch(node_choice, "HEDGE_AFTER_S", 0.05)

        def respond_slowly(link, _request):
            time.sleep(0.2)
            link.sendall(raw_response(200, state_json(1, "slow")))

        slow = self.enterContext(scripted_node(respond_slowly))
        assert Nodes([slow.url, NOBODY], timeout_s=PATIENCE_S).get().value == "slow"

    def test_members_that_fail_promptly_are_tried_once(self):
        self.patch(node_choice, "HEDGE_AFTER_S", PATIENCE_S / 2)
        failing = self.member(raw_response(503, {}))
        with pytest.raises(UnreachableError):
            Nodes([failing.url, NOBODY], timeout_s=PATIENCE_S).get()
        assert len(failing.connections) == 1

    def test_the_traceback_of_a_401_names_the_variable(self):
        with pytest.raises(RefusedError) as raised:
            Nodes([self.member(raw_response(401, {})).url]).get()
        assert "ONEVALUE_TOKEN" in "".join(traceback.format_exception_only(raised.value))


class FallbackLogTests(BlockingClientTestCase):
    def test_a_timeout_is_logged_once(self):
        frozen = self.member(FROZEN)
        watched = self.watch(frozen.url, timeout_s=0.05, default="default")
        assert watched.value == "default"
        frozen.connection(2)
        [warning] = self.take_log()
        assert f"continuing with the default: {frozen.url}: " in warning

    def test_the_end_of_an_outage_is_logged_once(self):
        member = self.member(raw_response(503, {}), stream_of(1, "first"))
        watched = self.watch(member.url, default="default")
        wait_until(lambda: watched.value == "first")
        member.send(event(2, "second"), index=1)
        wait_until(lambda: watched.value == "second")
        outage, recovery = self.take_log()
        assert "continuing with the default" in outage
        assert recovery == f"connected to {member.url}"

    def test_a_refused_token_is_logged_once_with_each_url(self):
        refusing = self.member(raw_response(401, {"detail": "unknown token"}))
        watched = self.watch(refusing.url, NOBODY, default={})
        assert watched.value == {}
        refusing.connection(1)
        [warning] = self.take_log()
        assert f"{refusing.url}: 401 unknown token" in warning
        assert "ONEVALUE_TOKEN" in warning
        assert f"{NOBODY}: Connection refused" in warning

    def test_without_a_default_each_flag_logs_the_reason_once(self):
        refusing = self.member(raw_response(401, {"detail": "unknown token"}))
        watched = self.watch(refusing.url)
        assert [watched.enabled("sale", default=True) for _ in range(3)] == [True] * 3
        [warning] = self.take_log()
        assert f"{refusing.url}: 401 unknown token" in warning

    def test_a_member_with_an_older_state_is_logged_once(self):
        ahead = self.member(stream_of(5, "new"))
        behind = self.member(stream_of(4, "old"))
        watched = self.watch(ahead.url, behind.url)
        assert watched.value == "new"
        ahead.send(b"data: not JSON\n\n")
        wait_until(lambda: "older state" in str(watched.trouble))
        behind.send(b":\n\n")
        assert self.logged.get(timeout=PATIENCE_S).startswith(f"{behind.url}: the node has an older state")
        behind.send(b":\n\n")
        behind.send(event(6, "newest"))
        wait_until(lambda: watched.value == "newest")
        assert self.take_log() == []
