"""What a watch reports to an asyncio program that starts during an outage, or that has an async observer."""

import asyncio
import os
import socket
from unittest import mock

from twisted.internet.defer import execute

from onevalue import Nodes, UnreachableError, aio
from tests.support.client.blocking_client import BlockingClientTestCase, stream_of, wait_until
from tools.loopback import refusing_port


class AdviceTests(BlockingClientTestCase):
    def test_the_error_of_an_outage_suggests_a_default(self):
        with mock.patch.dict(os.environ, ONEVALUE_URL=f"127.0.0.1:{refusing_port()}"):
            failure = self.failureResultOf(execute(asyncio.run, aio.watch()), UnreachableError)
        assert "default={}" in str(failure.value)

    def test_a_flag_that_the_default_lacks_is_not_reported_as_missing(self):
        flags = self.watch(f"127.0.0.1:{refusing_port()}", default={})
        assert flags.enabled("checkout", default=True)
        assert "is unknown, because no node" in self.take_log()[-1]

    def refuse_all_ports(self):
        refusing = socket.getaddrinfo("127.0.0.1", refusing_port(), type=socket.SOCK_STREAM)
        self.patch(socket, "getaddrinfo", lambda *_, **__: refusing)

    def test_a_refused_connection_names_the_port_that_its_url_lacks(self):
        self.refuse_all_ports()
        nodes = Nodes(["https://n1.example", "https://n2.example:8080"])
        error = self.failureResultOf(execute(nodes.get), UnreachableError).value
        first, second = str(error).split("; ")
        assert first == "https://n1.example: Connection refused (port 443)"
        assert second == "https://n2.example:8080: Connection refused"
        assert error.failures == ["Connection refused"] * 2

    def test_a_watch_names_that_port_too(self):
        self.refuse_all_ports()
        flags = self.watch("https://n1.example", default={})
        assert flags.value == {}
        assert "Connection refused (port 443)" in self.take_log()[-1]

    def test_an_async_observer_gets_an_error_with_the_loop_to_write(self):
        async def observer(_reading):
            pass

        with self.assertLogs("onevalue", "ERROR") as logs:
            self.watch(self.member(stream_of(1, {})).url).observe(observer)
            wait_until(lambda: logs.output)
        assert "async for reading in flags" in logs.output[0]
