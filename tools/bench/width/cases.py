"""The commands and requests that are timed."""

import json
import os
import pty
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from datetime import UTC, datetime, timedelta
from itertools import count
from pathlib import Path
from typing import NamedTuple

from onevalue.document.paths import with_key
from onevalue.document.values import Value
from tests.lab.http_client import HTTP_PORT
from tests.lab.processes import environment
from tests.lab.releases import ROOT
from tools.bench.processes import TIMEOUT_S, Server
from tools.bench.width.company import Company

LONG_LIST_LENGTH = 20_000
OVERRIDE_COUNT = 120

_COMMAND = (sys.executable, "-c", "import sys; from onevalue.cli.main import main; sys.exit(main())")
_EDITOR = "sed -i /limit/s/[0-9]/1&/"


class Operator:
    """Uses one node that has a company's document."""

    def __init__(self, node: Server, company: Company, directory: Path) -> None:
        self.node = node
        self.company = company
        self.directory = directory
        self._numbers = count(2)
        self._is_on = True

    def next_number(self) -> int:
        return next(self._numbers)

    def patch(self, patch: Value, query: str = "") -> None:
        self.node.request("PATCH", f"/v1/value{query}", json.dumps(patch).encode())

    def touch(self) -> None:
        """Change the document, so that no cache has the next response."""
        self.patch({"shop": {"counter": self.next_number()}})

    def run(self, line: str) -> None:
        """Run a command at a terminal, and confirm its question."""
        environ = environment(self.directory) | {"PYTHONPATH": str(ROOT), "EDITOR": _EDITOR}
        environ["ONEVALUE_URL"] = f"{self.node.host}:{HTTP_PORT}"
        keyboard, terminal = pty.openpty()
        try:
            os.write(keyboard, b"y\n")
            done = subprocess.run(
                [*_COMMAND, *line.split()],
                env=environ,
                cwd=self.directory,
                stdin=terminal,
                capture_output=True,
                timeout=TIMEOUT_S,
                check=False,
            )
        finally:
            os.close(keyboard)
            os.close(terminal)
        if done.returncode:
            raise RuntimeError(f"`onevalue {line}` has failed: {done.stderr.decode()}")

    def switch(self) -> None:
        self._is_on = not self._is_on
        self.patch({"shop": {"nav": {"enabled": self._is_on}}})

    def reset_flag(self) -> None:
        self._is_on = True
        self.patch({"shop": {"nav": {"enabled": True, "enabled_for": {"percent": 1}}}})

    def schedule(self) -> None:
        time = datetime.now(UTC) + timedelta(days=self.next_number())
        self.run(f"flag .shop.nav off --from {time:%Y-%m-%dT%H:%MZ} --yes")

    def save_files(self) -> None:
        """Save the document as base.json, and with one changed setting as new.json."""
        base = json.loads(self.node.request("GET", "/v1/value.json"))
        (self.directory / "base.json").write_text(json.dumps(base))
        (self.directory / "new.json").write_text(json.dumps(with_key(base, ("shop", "limit"), self.next_number())))

    def put_file(self) -> None:
        self.node.request("PUT", "/v1/value", (self.directory / "new.json").read_bytes())

    def first_event(self, method: str, path: str, kind: str, headers: dict[str, str]) -> bytes:
        """Return the data of a stream's first event of this kind."""
        with closing(self.node.connect()) as connection:
            connection.request(method, path, headers=headers)
            lines = connection.getresponse()
            for line in lines:
                if line == f"event: {kind}\n".encode():
                    return lines.readline()
        raise ConnectionError(f"{path} has ended without the event {kind}")

    def start_nodejs_program(self) -> bytes:
        headers = {"OneValue-Program": "bench", "OneValue-Deflate": "1", "OneValue-Shared-Rules": "1"}
        return self.first_event("POST", "/v1/flags", "flags", headers)

    def open_web_ui(self) -> None:
        for path in ("/v1/page/keys?since=", "/v1/page/usage"):
            self.node.request("GET", path)
        self.first_event("GET", "/v1/live", "history", {})

    def add_long_list(self) -> None:
        self.patch({"shop": {"invited": {"enabled": True, "enabled_for": self.company.users(LONG_LIST_LENGTH)}}})

    def invite_user(self) -> None:
        self.patch({"shop": {"invited": {"enabled_for": {"users": {f"invited{self.next_number()}": True}}}}})

    def add_overrides(self) -> None:
        for path in self.company.flags[:OVERRIDE_COUNT]:
            self.patch(with_key({}, (*path, "enabled"), False), "?for=3600")


Step = Callable[[Operator], object]


class Case(NamedTuple):
    """One row of the table.

    Attributes:
        prepare: runs before each sample, and is not timed.
        set_up: runs once. Its effect stays for the later cases.
    """

    label: str
    action: Step
    prepare: Step = Operator.touch
    set_up: Step = Operator.touch


def nothing(_: Operator) -> None:
    pass


def command(line: str) -> Step:
    return lambda operator: operator.run(line)


SWITCH = Case("a switch, by `PATCH`", Operator.switch)

CASES = (
    SWITCH,
    Case("`PUT` of the document, with one change", Operator.put_file, Operator.save_files),
    Case("`flag GROUP`, for the largest group", command("flag .shop")),
    Case("`history KEY`", command("history .shop.nav")),
    Case("`undo KEY`", command("undo .shop.counter --yes")),
    Case("`apply --base`", command("apply new.json --base base.json --yes"), Operator.save_files),
    Case("`edit`", command("edit")),
    Case("a ramp of two steps", command("flag .shop.nav 10%,100% --every 1s --check true --yes"), Operator.reset_flag),
    Case("`flag KEY off --from TIME`", Operator.schedule, set_up=Operator.reset_flag),
    Case("the web UI's first screen", Operator.open_web_ui),
    Case("a Node.js program's first event", Operator.start_nodejs_program),
    Case(f"a switch beside up to {OVERRIDE_COUNT} overrides", Operator.switch, set_up=Operator.add_overrides),
    Case(f"one more user in a list of {LONG_LIST_LENGTH:,}", Operator.invite_user, set_up=Operator.add_long_list),
)
