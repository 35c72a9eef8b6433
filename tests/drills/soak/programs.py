"""Start the programs, each in a process of its own (watching.py), and record what they read."""

import json
import sys
from queue import Empty, SimpleQueue
from threading import Lock

from tests.drills.soak.evidence import Program, Read
from tests.lab import programs
from tests.lab.errors import LabError
from tests.lab.http_client import HTTP_PORT
from tests.lab.releases import ROOT
from tests.support.waiting import until

NODES_PER_LOCAL_PROGRAM = 3
NODES_PER_REMOTE_PROGRAM = 10
REMOTE_PROGRAMS_MIN = 2
URLS_PER_REMOTE_PROGRAM = 3
RESPONSE_TIME_MAX_S = 60.0
LOCAL_APPLICATION = "web"  # the programs on the nodes' hosts are its replicas


class Watcher(programs.Program):
    """One process, which records each change of a key in `program`."""

    def __init__(self, program, host, addresses, evidence, directory):
        application = program.name if program.is_remote else LOCAL_APPLICATION
        urls = [f"{address}:{HTTP_PORT}" for address in addresses]
        command = [sys.executable, "-m", "tests.drills.soak.watching", application, *urls]
        super().__init__(program.name, command, {"PYTHONPATH": str(ROOT)}, directory, machine=host)
        self.program = program
        self._evidence = evidence
        self._responses = SimpleQueue()
        self._asking = Lock()

    @property
    def document(self):
        """What the program reads at this moment. Its observer may be behind."""
        return self._ask("document")

    def keys(self):
        return self._ask("keys")

    def _ask(self, question):
        with self._asking:
            try:
                self.process.write(f"{question}\n".encode())
                return self._responses.get(timeout=RESPONSE_TIME_MAX_S)
            except (OSError, Empty):
                raise LabError(f"the program {self.name} does not respond; see {self.log}") from None

    def on_line(self, line):
        fields = json.loads(line)
        if "response" in fields:
            self._responses.put(fields["response"])
            return
        highest = self.program.highest
        for key, value in fields["changes"].items():
            if key in self._evidence.initial:
                self.program.reads.append(Read(key, value, fields["at_s"]))
            else:
                highest[key] = max(highest.get(key, 0), value or 0)
        for flag in fields["escaped"]:
            self._evidence.failures.append(f"escaped rule: {self.name} gave {flag} to a user outside its rule")


def start_watchers(members, remote_host, evidence, directory, rng, cleanup):
    """Start programs on the hosts of some members, and on a host without a node, where they can fail over."""
    watchers = []

    def start(program, host, addresses):
        watcher = Watcher(program, host, addresses, evidence, directory)
        watcher.start()
        cleanup.callback(watcher.stop)
        until(watcher.keys, RESPONSE_TIME_MAX_S, f"{program.name} has the document")
        watchers.append(watcher)

    for member in members[::NODES_PER_LOCAL_PROGRAM]:
        start(Program(f"local-{member.name}", frozenset({member.name})), member.host, ["127.0.0.1"])
    for number in range(max(REMOTE_PROGRAMS_MIN, len(members) // NODES_PER_REMOTE_PROGRAM)):
        chosen = rng.sample(members, URLS_PER_REMOTE_PROGRAM)
        program = Program(f"remote-{number}", frozenset(member.name for member in chosen), is_remote=True)
        start(program, remote_host, [member.host.address for member in chosen])
    return watchers
