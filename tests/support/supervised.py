"""Real programs that a value can crash or freeze, a supervisor that restarts them, and a TCP load balancer."""

import itertools
import os
import sys

from twisted.internet.protocol import Factory
from twisted.protocols.portforward import ProxyFactory

from tests.support.npm import node_modules
from tests.support.processes import Process
from tests.support.waiting import at_once, eventually, reactor

RESTART_PAUSE_S = 0.1  # as in systemd

# Each prints every new value of .shop.parser. "crash" and "freeze" do what they say.
_PYTHON_LOOP = """
import os, signal, time
last = None
while True:
    if (parser := read()) != last:
        print(last := parser, flush=True)
    if parser == "crash":
        os._exit(1)
    if parser == "freeze":
        os.kill(os.getpid(), signal.SIGSTOP)
    time.sleep(0.05)
"""
_WATCH = """
import os, onevalue
flags = onevalue.watch(name=os.environ["FLAGD_PROVIDER_ID"])
read = lambda: flags.value["shop"]["parser"]
"""
_PYTHON_PROVIDER = """
from openfeature import api
from openfeature.contrib.provider.flagd import FlagdProvider
api.set_provider_and_wait(FlagdProvider())
read = lambda: api.get_client().get_string_value("shop.parser", "default")
"""
_NODE_PROVIDER = """
import { OpenFeature } from '@openfeature/server-sdk';
import { FlagdProvider } from '@openfeature/flagd-provider';

await OpenFeature.setProviderAndWait(new FlagdProvider());
let last;
setInterval(async () => {
  const parser = await OpenFeature.getClient().getStringValue('shop.parser', 'default');
  if (parser !== last) console.log(last = parser);
  if (parser === 'crash') process.exit(1);
  if (parser === 'freeze') Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
}, 50);
"""
COMMANDS = {
    "watch": [sys.executable, "-c", _WATCH + _PYTHON_LOOP],
    "python": [sys.executable, "-c", _PYTHON_PROVIDER + _PYTHON_LOOP],
    "node": ["node", "--no-warnings", "--input-type=module", "-e", _NODE_PROVIDER],
}


class _Child(Process):
    def __init__(self, on_end, *arguments):
        self._on_end = on_end
        super().__init__(*arguments)

    def errReceived(self, data):
        """Ignore the providers' logs."""

    def processEnded(self, reason):
        super().processEnded(reason)
        self._on_end()


class Supervised:
    """A program of one of the kinds in COMMANDS, which reads from `host` and is restarted whenever it exits."""

    def __init__(self, kind, name, host, directory, command=None, **environ):
        if kind == "node" and not (directory / "node_modules").exists():
            (directory / "node_modules").symlink_to(node_modules())
        environ = {
            **{variable: os.environ[variable] for variable in ("PATH", "PYTHONPATH") if variable in os.environ},
            "ONEVALUE_URL": host,
            "FLAGD_HOST": host,
            "FLAGD_PROVIDER_ID": name,
            "FLAGD_RESOLVER": "in-process",
            "FLAGD_SOURCE_SELECTOR": "shop",
            "FLAGD_DEADLINE_MS": "30000",
            "FLAGD_RETRY_BACKOFF_MS": "100",
            "FLAGD_RETRY_BACKOFF_MAX_MS": "200",
            **environ,
        }
        self.runs = []
        self._arguments = (name, command or COMMANDS[kind], environ, directory)
        self._restart = None
        self._is_stopped = False
        self._start()

    def _start(self):
        self._restart = None
        self.runs.append(_Child(self._ended, *self._arguments))

    def _ended(self):
        if not self._is_stopped:
            self._restart = reactor.callLater(RESTART_PAUSE_S, self._start)

    @property
    def values(self):
        """Every value that any of its runs has read."""
        return {line for run in self.runs for line in run.output.splitlines()}

    async def reads(self, value):
        async def has_read():
            return self.runs[-1].running and self.runs[-1].output.splitlines()[-1:] == [value]

        await eventually(has_read, 30, f"{self.runs[-1].name} reads {value}")

    async def stop(self):
        self._is_stopped = True
        if self._restart is not None:
            self._restart.cancel()
            self._restart = None
        await self.runs[-1].kill()


class _RoundRobin(Factory):
    noisy = False

    def __init__(self, hosts, port):
        self._backends = itertools.cycle([ProxyFactory(host, port) for host in hosts])

    def buildProtocol(self, address):
        return next(self._backends).buildProtocol(address)


class Balancer:
    """Passes each connection to `host` on to the next of `backends`, on the same port."""

    def __init__(self, host, backends, ports):
        self.host = host
        self._listeners = [reactor.listenTCP(port, _RoundRobin(backends, port), interface=host) for port in ports]

    async def stop(self):
        async def close(listener):
            await listener.stopListening()

        await at_once(*map(close, self._listeners))
