"""A complete node, built as twistd builds it, on the real reactor. Stopping it leaks nothing."""

import socket
import stat
import threading
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
from twisted.application.service import IServiceMaker
from twisted.internet.defer import Deferred, gatherResults, inlineCallbacks
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThread
from twisted.logger import capturedLogs, formatEvent
from twisted.plugin import IPlugin
from twisted.trial.unittest import SkipTest, SynchronousTestCase
from zope.interface.verify import verifyObject

from onevalue import daemon
from onevalue.common.errors import JournalError
from onevalue.common.membership.members import Status
from onevalue.gossip.service import GossipService
from onevalue.node.options.parser import Options
from onevalue.node.reloading import Reloader
from onevalue.node.storage.snapshot import peer_targets, remembered
from onevalue.replication.broadcaster import Broadcaster
from onevalue.replication.sync_messages import Exchange
from onevalue.store.journal.records import Peer
from onevalue.store.store import Source
from onevalue.tap import makeService
from tests.support.fakes import make_member
from tests.support.node.whole_node import POLL_S, WholeNodeTestCase, build_node, configured, reactor
from tests.support.store.open_journal import Steps
from tools.loopback import refusing_port, reserve_port
from twisted.plugins.onevalue_plugin import onevalue as plugin


class WholeNodeTests(WholeNodeTestCase):
    @inlineCallbacks
    def join_and_write(self, host: str) -> Steps:
        first = self.start("first", host=host)
        second = self.start("second", f"--join={self.address(first)}", "--join-timeout=0.5", host=host)
        gossip = self.part(first, GossipService)
        one, other = (self.part(node, Broadcaster).replicator for node in (first, second))

        def seen(status: Status) -> bool:
            return any(m.name == "second" and m.status is status for m in gossip.members())

        yield self.until(lambda: seen(Status.ALIVE), "the second is a member")
        yield self.until(lambda: not other.learning, "the second takes writes")
        yield second.parts.writer.write(7)
        yield self.until(lambda: one.sync_message().state.value == 7, "the value is on the first")
        yield second.stopService()
        yield self.until(lambda: seen(Status.LEFT), "the second has left")
        yield first.stopService()

    def test_unknown_variables_are_logged(self) -> None:
        config = replace(configured("--no-journal", host="127.0.0.1"), ignored=("ONEVALUE_JOIM", "ONEVALUE_PORT"))
        with capturedLogs() as events:
            build_node(config)
        [warning] = [text for event in events if "environment" in (text := str(formatEvent(event)))]
        assert warning.endswith("variables: ONEVALUE_JOIM, ONEVALUE_PORT")

    def test_two_nodes_join_and_leave_over_ipv4(self) -> Deferred[Any]:
        return self.join_and_write("127.0.0.1")

    def test_two_nodes_join_and_leave_over_ipv6(self) -> Deferred[Any]:
        try:
            socket.create_server(("::1", 0), family=socket.AF_INET6).close()
        except OSError as error:
            raise SkipTest(f"this machine has no IPv6 loopback: {error}") from None
        return self.join_and_write("::1")

    @inlineCallbacks
    def test_it_stops_while_it_joins(self) -> Steps:
        self.patch(reactor, "_nameResolver", SimpleNamespace(resolveHostName=lambda *_: None))  # never responds
        with socket.create_server(("127.0.0.1", 0)) as silent:
            port = silent.getsockname()[1]
            joins = f"127.0.0.1:{port},somewhere.invalid,127.0.0.1:{refusing_port()}"
            node = self.start("n", f"--join={joins}", host="127.0.0.1")
            yield deferLater(reactor, POLL_S, lambda: None)
            yield node.stopService()

    @pytest.mark.slow
    @inlineCallbacks
    def test_it_stops_while_it_exchanges(self) -> Steps:
        with socket.create_server(("127.0.0.1", 0)) as silent:
            nodes: list[Any] = []
            for name, port in [("a", reserve_port()), ("b", reserve_port())]:
                joins = [f"--join={self.address(nodes[0])}"] if nodes else []
                http = f"--http=tcp:{port}:interface=127.0.0.1"
                nodes.append(self.start(name, http, "--broadcast-interval=0.02", *joins, host="127.0.0.1"))
            replicator = self.part(nodes[0], Broadcaster).replicator
            yield self.until(lambda: replicator.counters["exchanges"] > 3, "they exchange states")
            [contact] = replicator._contacts.tagged()
            hanging = contact._replace(name="c", port=silent.getsockname()[1])
            self.part(nodes[0], Broadcaster)._start(Exchange(hanging, Source.ANTI_ENTROPY))
            yield deferLater(reactor, POLL_S, lambda: None)
            yield gatherResults([node.stopService() for node in nodes])

    @inlineCallbacks
    def test_it_can_stop_in_the_reactor_turn_that_started_it(self) -> Steps:
        node = self.start("n", f"--join=127.0.0.1:{refusing_port()}", host="127.0.0.1")
        stops = [node.stopService(), node.stopService()]
        yield gatherResults(stops)

    @inlineCallbacks
    def test_no_journal_thread_outlives_the_node(self) -> Steps:
        for _ in range(2):
            node = self.start("n", host="127.0.0.1")
            before = threading.active_count()
            gossip = self.part(node, GossipService)
            yield self.until(lambda gossip=gossip: gossip.members(), "it is a member of its own cluster")
            yield node.stopService()
            assert threading.active_count() <= before

    @inlineCallbacks
    def test_the_value_file_has_the_final_value_after_shutdown(self) -> Steps:
        path = self.directory / "value"
        node = self.start("n", f"--value-file={path}", host="127.0.0.1")
        yield self.until(lambda: path.exists() and path.read_text() == "42\n", "the value is in the file")
        writer = node.parts.writer
        written = writer.write(7)
        yield node.stopService()
        yield written
        assert path.read_text() == "7\n"

    @inlineCallbacks
    def test_redis_clients_can_write_until_the_node_stops(self) -> Steps:
        port = reserve_port()
        node = self.start("n1", f"--redis={port}", host="127.0.0.1")
        with socket.create_connection(("127.0.0.1", port), timeout=60) as client:
            for request, response in ((b"SET value 7\r\n", b"+OK\r\n"), (b"GET value\r\n", b"$1\r\n7\r\n")):
                client.sendall(request)
                assert (yield deferToThread(client.recv, 100)) == response
            yield node.stopService()
            assert (yield deferToThread(client.recv, 100)) == b""

    @inlineCallbacks
    def test_it_can_be_stopped_after_a_failure_to_listen(self) -> Steps:
        node = self.start("first", host="127.0.0.1")
        port = self.address(node).rpartition(":")[2]
        options = Options({})
        options.parseOptions([f"--bind=127.0.0.1:{port}", "--http=tcp:0:interface=127.0.0.1", "--no-journal"])
        second: Any = makeService(options, reactor)
        with pytest.raises(SystemExit):
            second.privilegedStartService()
        yield second.stopService()
        yield node.stopService()

    @inlineCallbacks
    def test_tokens_are_reloaded(self) -> Steps:
        path = self.directory / "tokens"
        path.write_text("write token-of-sixteen\nread token-of-seventeen\n")
        path.chmod(0o600)
        node = self.start("n", f"--token-file={path}", host="127.0.0.1")
        access = node.parts.access
        before = access.tokens
        assert str(before) == "1 write and 1 read"
        path.write_text("write token-of-sixteen\nnonsense")
        self.part(node, Reloader).reload()
        assert access.tokens is before
        path.write_text("write another-of-sixteen\n")
        self.part(node, Reloader).reload()
        assert str(access.tokens) == "1 write and 0 read"
        yield node.stopService()

    @inlineCallbacks
    def test_a_world_writable_data_directory_does_not_prevent_startup(self) -> Steps:
        for name, mode, fixed_mode, warnings in [("ours", 0o777, 0o755, 0), ("shared", 0o1777, 0o1777, 1)]:
            directory = self.directory / name
            directory.mkdir()
            directory.chmod(mode)
            with capturedLogs() as events:
                node = self.start(name, host="127.0.0.1")
            assert stat.S_IMODE(directory.stat().st_mode) == fixed_mode
            assert len([event for event in events if "other users can write" in str(formatEvent(event))]) == warnings
            yield node.stopService()

    @inlineCallbacks
    def test_a_locked_journal_stops_the_build(self) -> Steps:
        node = self.start("n", host="127.0.0.1")
        with pytest.raises(JournalError):
            build_node(configured("--name=n", f"--data-dir={self.directory / 'n'}", host="127.0.0.1"))
        yield node.stopService()


class WiringTests(SynchronousTestCase):
    def test_the_plugin_makes_a_node(self) -> None:
        assert verifyObject(IServiceMaker, plugin)
        assert verifyObject(IPlugin, plugin)
        assert plugin.tapname == "onevalue"
        assert isinstance(plugin.options(), Options)

    def test_only_the_plugin_logs_its_members_and_value_periodically(self) -> None:
        for options, interval_s in ((plugin.options({}), 5), (Options({}), 0)):
            options.parseOptions(["--no-journal"])
            assert options["config"].debug_interval_s == interval_s

    def test_a_journal_that_cannot_be_used_ends_the_process(self) -> None:
        options = Options({})
        options.parseOptions(["--data-dir=/dev/null/x"])
        with pytest.raises(SystemExit, match=r"^onevalue: .*/dev/null/x"):
            daemon.makeService(options)

    def test_a_peer_that_is_a_join_address_is_dialled_once(self) -> None:
        config = configured("--no-journal", "--join=127.0.0.2,[::1]:7946", host="127.0.0.1")
        peers = [Peer("n2", "127.0.0.2", 7946), Peer("n3", "::1", 7946), Peer("n4", "127.0.0.2", 7947)]
        assert peer_targets(config.join, peers) == {"n4/127.0.0.2:7947": ("127.0.0.2", 7947)}

    def test_peers_of_the_last_run_can_be_contacted(self) -> None:
        peers = [Peer("n2", "127.0.0.2", 1, "http:80"), Peer("n3", "::1", 2), Peer("n4", "nowhere", 3, "http:80")]
        assert remembered(peers) == [
            make_member("n2", "127.0.0.2", http="http:80", port=1, is_old=True),
            make_member("n3", "::1", http="-", port=2, is_old=True),
        ]
