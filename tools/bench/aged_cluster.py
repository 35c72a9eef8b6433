"""Give a cluster a history. At every age it ends up with the same number of nodes, flags and applications."""

import json
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from random import Random
from typing import Any

from tests.drills.scenes.clock import faked_clock
from tests.lab.nodes import NodeProcess, start_all
from tests.lab.releases import ROOT
from tools.bench.documents import TEAM_COUNT, described_flags
from tools.bench.processes import TIMEOUT_S, Server
from tools.loopback import reserve_address

FLAG_COUNT = 5000
APPLICATION_COUNT = 50
CHECKED_COUNT = 200  # of each application
FLAGS_PER_WRITE = 50

# What each unit of age adds, besides one replaced node.
EDITED_FLAGS = 500  # in three fields each
REMOVED_FLAGS = 52
EXITS_PER_APPLICATION = 4
REMOVED_CHECKS_PER_APPLICATION = 5
ELAPSED_S = 10 * 3600


class AgedCluster:
    """Two nodes. Call `add_programs` last, because a node lists exits for only five minutes."""

    def __init__(self, stack: ExitStack, directory: Path, age: int, code: Path = ROOT) -> None:
        directory.mkdir()
        self._stack = stack
        self._directory = directory
        self._age = age
        self._code = code
        self._removed = [f"retired_{number}" for number in range(age * REMOVED_FLAGS)]
        self._set_clock(0)
        self._first = self._new_node("n1")
        nodes = [self._first, self._new_node("n2", [self._first.host])]
        start_all(nodes, TIMEOUT_S)
        self.servers = [Server(node.host, node.process) for node in nodes if node.process]
        self._replace_nodes()
        self._write_flags()
        self._set_clock(age * ELAPSED_S)

    def write(self, patch: object) -> None:
        self._send("PATCH", "/v1/value?ack=all&timeout=20", patch)

    def add_programs(self) -> None:
        rng = Random(0)
        names = [f"{team}.{name}" for team, name, _ in described_flags(FLAG_COUNT)]
        for number in range(APPLICATION_COUNT):
            application = f"application{number:02}"
            removed = rng.sample(self._removed, self._age * REMOVED_CHECKS_PER_APPLICATION)
            checks = {"names": rng.sample(names, CHECKED_COUNT) + removed, "type": "boolean", "default": False}
            self._send("POST", "/v1/usage", {"program": application, "checks": [checks]})
            self.run_programs(application, self._age * EXITS_PER_APPLICATION)

    def run_programs(self, application: str, count: int) -> None:
        """Let programs connect, confirm the value, and exit. They overlap, so that none replaces another."""
        tag = self._first.request("HEAD", "/v1/value").header("ETag").strip('"')
        with ExitStack() as stack:
            for _ in range(count):
                stream_id = stack.enter_context(self._stream(application, tag))
                self._send("POST", "/v1/heartbeat", {"id": stream_id, "tag": tag})

    @contextmanager
    def _stream(self, application: str, tag: str) -> Iterator[str]:
        with closing(self.servers[0].connect()) as connection:
            connection.request("GET", "/v1/watch", headers={"Last-Event-ID": tag, "OneValue-Program": application})
            with connection.getresponse() as response:
                data = next(line for line in response if line.startswith(b"data:"))
                yield data.removeprefix(b"data:").strip().decode()

    def _send(self, method: str, path: str, body: object) -> None:
        response = self._first.request(method, path, body, TIMEOUT_S)
        if response.status != 200:
            raise ConnectionError(f"{method} {path} returned {response.status}: {response.body[:200]!r}")

    def _new_node(self, name: str, join: Sequence[str] = ()) -> NodeProcess:
        environ = faked_clock() | {
            "FAKETIME_TIMESTAMP_FILE": str(self._directory / "offset"),
            "FAKETIME_CACHE_DURATION": "1",
            "PYTHONPATH": str(self._code),
        }
        node = NodeProcess(name, reserve_address(), self._directory, join=join, environ=environ)
        return self._stack.enter_context(closing(node))

    def _set_clock(self, offset_s: int) -> None:
        new = self._directory / "offset.new"
        new.write_text(f"{offset_s:+d}\n")
        new.rename(self._directory / "offset")

    def _replace_nodes(self) -> None:
        """Let further nodes join, write, and leave."""
        self._send("PUT", "/v1/value", {"writer": ""})
        nodes = [self._new_node(f"former{number}", [self._first.host]) for number in range(self._age)]
        start_all(nodes, TIMEOUT_S)
        servers = [Server(node.host, node.process) for node in nodes if node.process]
        for server in servers:
            server.request("PATCH", "/v1/value?ack=all&timeout=20", json.dumps({"writer": server.host}).encode())
        for server in servers:
            server.process.signal("TERM")
        for server in servers:
            server.process.wait(TIMEOUT_S)

    def _write_flags(self) -> None:
        flags = list(described_flags(FLAG_COUNT))
        self.write(_grouped(flags) | dict.fromkeys(self._removed, True))
        edits = []
        for number, (team, name, flag) in enumerate(flags[: self._age * EDITED_FLAGS]):
            fields = {
                "enabled": number % TEAM_COUNT != 1,  # one team turns its flags off
                "enabled_for": {"percent": 100},
                "description": str(flag["description"]).upper(),
            }
            edits.append((team, name, fields))
        for start in range(0, len(edits), FLAGS_PER_WRITE):
            self._send("PATCH", "/v1/value", _grouped(edits[start : start + FLAGS_PER_WRITE]))
        for start in range(0, len(self._removed), FLAGS_PER_WRITE):
            self.write(dict.fromkeys(self._removed[start : start + FLAGS_PER_WRITE]))


def _grouped(flags: Sequence[tuple[str, str, object]]) -> dict[str, Any]:
    groups: dict[str, Any] = {}
    for team, name, flag in flags:
        groups.setdefault(team, {})[name] = flag
    return groups
