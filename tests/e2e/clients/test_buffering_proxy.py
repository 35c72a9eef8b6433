"""A program whose proxy buffers its stream has no flags, and fails `status --check`."""

import sys

import pytest_twisted
from twisted.protocols import portforward

from tests.lab.command_process import printed, run
from tests.lab.programs import Program
from tests.support.waiting import eventually, reactor

PROGRAM = "import time, onevalue; flags = onevalue.watch(default={}, name='api'); flags.value; time.sleep(600)"


class BufferingClient(portforward.ProxyClient):
    def dataReceived(self, data):
        if not self.peer.factory.is_buffering:
            super().dataReceived(data)


class BufferingClientFactory(portforward.ProxyClientFactory):
    protocol = BufferingClient


class BufferingServer(portforward.ProxyServer):
    clientProtocolFactory = BufferingClientFactory


class BufferingProxy(portforward.ProxyFactory):
    protocol = BufferingServer
    is_buffering = True


@pytest_twisted.ensureDeferred
async def test_the_check_fails_until_the_program_confirms(sandbox, request):
    node = await sandbox.node("n1").start()
    await printed(node, sandbox, "set", ".checkout=false")
    proxy = BufferingProxy(node.host, node.http_port)
    port = reactor.listenTCP(0, proxy, interface="127.0.0.1")
    request.addfinalizer(port.stopListening)
    environ = {"ONEVALUE_URL": f"http://127.0.0.1:{port.getHost().port}"}
    program = Program("api", [sys.executable, "-c", PROGRAM], environ, sandbox.directory)
    program.start()
    request.addfinalizer(program.stop)

    async def fails():
        status, output, errors = await run(node, sandbox, "status", "--check")
        return status != 0 and "never confirms" in output + errors

    async def passes():
        status, _, _ = await run(node, sandbox, "status", "--check")
        programs = (await node.call("GET", "/v1/fleet")).json()["programs"]
        return status == 0 and programs["have"] == 1

    await eventually(fails, 25, "the check names the program")
    proxy.is_buffering = False
    await eventually(passes, 15, "the program has confirmed")
