"""A real program that a value can crash or freeze, and a supervisor that restarts it."""

import os
import sys

from tests.lab.processes import Process
from tests.support.waiting import eventually, reactor

RESTART_PAUSE_S = 0.1  # as in systemd

# It prints every new value of .shop.parser. "crash" and "freeze" do what they say.
PROGRAM = """
import os, signal, time, onevalue
flags = onevalue.watch()
last = None
while True:
    if (parser := flags.value["shop"]["parser"]) != last:
        print(last := parser, flush=True)
    if parser == "crash":
        os._exit(1)
    if parser == "freeze":
        os.kill(os.getpid(), signal.SIGSTOP)
    time.sleep(0.05)
"""


class _Child(Process):
    def __init__(self, on_end, *arguments):
        self._on_end = on_end
        super().__init__(*arguments)

    def errReceived(self, data):
        """Ignore the client's log."""

    def processEnded(self, reason):
        super().processEnded(reason)
        self._on_end()


class Supervised:
    """A program that reads from `host` and is restarted whenever it exits."""

    def __init__(self, name, host, directory, **environ):
        environ = {
            **{variable: os.environ[variable] for variable in ("PATH", "PYTHONPATH") if variable in os.environ},
            "ONEVALUE_URL": host,
            "ONEVALUE_PROGRAM": name,
            **environ,
        }
        self.runs = []
        self._arguments = (name, [sys.executable, "-c", PROGRAM], environ, directory)
        self._restart = None
        self._is_stopped = False
        self._start()

    def _start(self):
        self._restart = None
        self.runs.append(_Child(self._ended, *self._arguments))

    def _ended(self):
        if not self._is_stopped:
            self._restart = reactor.callLater(RESTART_PAUSE_S, self._start)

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
