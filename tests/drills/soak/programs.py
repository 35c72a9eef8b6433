"""Start the programs, each in a process of its own (watching.py or watching.mjs), and record what they read."""

import json
import sys
from itertools import cycle
from pathlib import Path
from queue import Empty, SimpleQueue
from threading import Lock

from tests.drills.soak.document import INSIDER, OUTSIDER, flag_of, initial_keys, is_in_rule, is_switch, rollout_keys
from tests.drills.soak.evidence import Language, Program, Read
from tests.lab import programs
from tests.lab.errors import LabError
from tests.lab.http_client import HTTP_PORT
from tests.lab.provider_scripts import script_command
from tests.lab.releases import ROOT
from tests.support.waiting import until

NODES_PER_LOCAL_PROGRAM = 3
NODES_PER_REMOTE_PROGRAM = 7
REMOTE_PROGRAMS_MIN = 2  # one in each language
URLS_PER_REMOTE_PROGRAM = 3
RESPONSE_TIME_MAX_S = 60.0
LOCAL_APPLICATIONS = {Language.PYTHON: "api", Language.NODE: "web"}
"""The programs on the nodes' hosts are their replicas."""


class Watcher(programs.Program):
    """One process, which records each change of a key in `program`."""

    def __init__(self, program, host, addresses, evidence, directory):
        application = program.name if program.is_remote else LOCAL_APPLICATIONS[program.language]
        urls = [f"{address}:{HTTP_PORT}" for address in addresses]
        command = [*_command(program.language), application, *urls]
        super().__init__(program.name, command, {"PYTHONPATH": str(ROOT)}, directory, machine=host)
        self.program = program
        self._evidence = evidence
        self._responses = SimpleQueue()
        self._asking = Lock()

    @property
    def document(self):
        """What a Python program reads at this moment. Its observer may be behind."""
        return self._ask("document")

    def keys(self):
        return self._ask("keys")

    def _ask(self, question):
        with self._asking:
            try:
                self.process.write(f"{question}\n".encode())
                return self._responses.get(timeout=RESPONSE_TIME_MAX_S)
            except OSError, Empty:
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


def _command(language):
    if language is Language.PYTHON:
        return [sys.executable, "-m", "tests.drills.soak.watching"]
    plan = {
        "teamKeys": [_probe(key, value) for key, value in initial_keys().items()],
        "rolloutKeys": [_probe(key, 0) for key in rollout_keys()],
        "insider": INSIDER,
        "outsider": OUTSIDER,
    }
    return [*script_command(Path(__file__).with_name("watching.mjs")), json.dumps(plan)]


def _probe(key, value):
    """Describe how a provider finds the value of a key."""
    if is_switch(key):
        kind = "switch"
    elif is_in_rule(key):
        kind = "seats"
    else:
        kind = "number"
    return {"key": key, "flag": flag_of(key), "kind": kind, "value": value}


def start_watchers(members, remote_host, evidence, directory, rng, cleanup):
    """Start programs on the hosts of some members, and on a host without a node, where they can fail over."""
    watchers = []
    languages = cycle(Language)

    def start(program, host, addresses):
        watcher = Watcher(program, host, addresses, evidence, directory)
        watcher.start()
        cleanup.callback(watcher.stop)
        until(watcher.keys, RESPONSE_TIME_MAX_S, f"{program.name} has the document")
        watchers.append(watcher)

    for member in members[::NODES_PER_LOCAL_PROGRAM]:
        program = Program(f"local-{member.name}", frozenset({member.name}), language=next(languages))
        start(program, member.host, ["127.0.0.1"])
    for number in range(max(REMOTE_PROGRAMS_MIN, len(members) // NODES_PER_REMOTE_PROGRAM)):
        chosen = rng.sample(members, URLS_PER_REMOTE_PROGRAM)
        nodes = frozenset(member.name for member in chosen)
        program = Program(f"remote-{number}", nodes, is_remote=True, language=next(languages))
        start(program, remote_host, [member.host.address for member in chosen])
    return watchers
