"""The programs: watches of the Python client, which share the drill's process.

A thread inherits the network namespace of the thread that starts it, so each watch stays on the host where it began.
"""

import logging
import time

import onevalue
from tests.drills.soak.document import release_keys, values_of
from tests.drills.soak.evidence import Program, Read
from tests.lab.http_client import HTTP_PORT
from tests.support.waiting import until

NODES_PER_LOCAL_PROGRAM = 3
NODES_PER_REMOTE_PROGRAM = 10
REMOTE_PROGRAMS_MIN = 2
URLS_PER_REMOTE_PROGRAM = 3
CONNECT_TIME_MAX_S = 60.0
LOCAL_APPLICATION = "web"  # the programs on the nodes' hosts are its replicas


class Watcher:
    """One watch, which records each change of a key in `program.reads`."""

    def __init__(self, program, host, addresses, initial):
        self.program = program
        self._initial = initial
        self._keys = initial
        with host.inside():
            nodes = onevalue.Nodes([f"{address}:{HTTP_PORT}" for address in addresses])
            self._watch = nodes.watch(default={}, name=program.name if program.is_remote else LOCAL_APPLICATION)
            until(self.keys, CONNECT_TIME_MAX_S, f"{program.name} has the document")
            self._watch.observe(self._record)

    @property
    def document(self):
        """What the program reads at this moment. Its observer may be behind."""
        return self._watch.value

    def keys(self):
        return values_of(self._initial, self.document)

    def stop(self):
        self._watch.stop()

    def _record(self, reading):
        now_s = time.monotonic()
        keys = values_of(self._initial, reading.value)
        for key in {key for key, _ in keys.items() ^ self._keys.items()}:
            self.program.reads.append(Read(key, keys.get(key), now_s))
        self._keys = keys
        highest = self.program.highest
        for key, value in values_of(release_keys(), reading.value).items():
            if value > highest.get(key, 0):
                highest[key] = value


def start_watchers(members, remote_host, initial, rng, cleanup):
    """Start programs on the hosts of some members, and on a host without a node, where they can fail over."""
    watchers = []

    def start(program, host, addresses):
        watcher = Watcher(program, host, addresses, initial)
        cleanup.callback(watcher.stop)
        watchers.append(watcher)

    for member in members[::NODES_PER_LOCAL_PROGRAM]:
        start(Program(f"local-{member.name}", frozenset({member.name})), member.host, ["127.0.0.1"])
    for number in range(max(REMOTE_PROGRAMS_MIN, len(members) // NODES_PER_REMOTE_PROGRAM)):
        chosen = rng.sample(members, URLS_PER_REMOTE_PROGRAM)
        program = Program(f"remote-{number}", frozenset(member.name for member in chosen), is_remote=True)
        start(program, remote_host, [member.host.address for member in chosen])
    return watchers


def log_to(path, cleanup):
    """Send the client's warnings to a file instead of the terminal."""
    handler = logging.FileHandler(path)
    handler.setFormatter(logging.Formatter("%(asctime)s %(message)s"))
    logger = logging.getLogger("onevalue")
    logger.addHandler(handler)
    cleanup.callback(handler.close)
    cleanup.callback(logger.removeHandler, handler)
