"""Control and query one `twistd onevalue` process. This module is independent of the drills."""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from http.client import HTTPException
from pathlib import Path
from typing import Any

from tests.drills.waiting import DrillError
from tests.lab.http_client import HERE, RESPONSE_TIME_MAX_S, Place, Response, request

GOSSIP_PORT = 7946
END_TIME_MAX_S = 20.0
TWISTD = str(Path(sys.executable).with_name("twistd"))
LOG_LINES_SHOWN = 5
_STAMP = re.compile(r"^\S+ \[[^\]]*\] ")


@dataclass(eq=False)
class Node:
    """A node on its own address, which can be restarted any number of times.

    Attributes:
        name: unique in the cluster.
        host: its address.
        directory: the directory of its log, and of its data unless `data_dir` is set.
        join: the addresses to join.
        options: extra options for `twistd onevalue`.
        place: the network in which it runs.
        environ: extra environment variables.
        data_dir: its data directory.
    """

    name: str
    host: str
    directory: Path
    join: Sequence[str] = ()
    options: Sequence[str] = ()
    place: Place = HERE
    environ: dict[str, str] = field(default_factory=dict)
    data_dir: Path = Path()
    process: "subprocess.Popen[bytes] | None" = None
    _log_begins: int = 0

    def __post_init__(self) -> None:
        if self.data_dir == Path():
            self.data_dir = self.directory / self.name

    @property
    def log(self) -> Path:
        return self.directory / f"{self.name}.log"

    def start(self) -> None:
        assert self.process is None or self.process.poll() is not None, f"{self.name} runs already"
        node = ["onevalue", "--name", self.name, "--advertise", self.host, "--data-dir", str(self.data_dir)]
        node += [*(["--join", ",".join(self.join)] if self.join else []), *self.options]
        tree = {name: os.environ[name] for name in ("PATH", "PYTHONPATH") if name in os.environ}
        environ = {**tree, "HOME": str(self.directory), **self.environ}  # nothing of the operator's own nodes
        self._log_begins = self.log.stat().st_size if self.log.exists() else 0
        with self.log.open("ab") as log, self.place():
            self.process = subprocess.Popen(
                [TWISTD, "--nodaemon", "--pidfile=", *node],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd=self.directory,
                env=environ,
                start_new_session=True,  # Ctrl-C is for the drill, which then ends its nodes
            )

    def signal(self, number: signal.Signals) -> None:
        if self.process is not None:
            self.process.send_signal(number)

    def ended(self, within_s: float = END_TIME_MAX_S) -> int:
        """Return the exit status, or the negated signal number. Raise DrillError if the node keeps running."""
        assert self.process is not None
        try:
            return self.process.wait(within_s)
        except subprocess.TimeoutExpired:
            raise DrillError(f"{self.name} did not end within {within_s:g} s") from None

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()

    def stop(self) -> int:
        self.signal(signal.SIGTERM)
        return self.ended()

    def request(
        self,
        path: str,
        method: str = "GET",
        body: bytes | None = None,
        timeout_s: float = RESPONSE_TIME_MAX_S,
        headers: Mapping[str, str] | None = None,
    ) -> Response:
        return request(self.host, path, method, body, place=self.place, timeout_s=timeout_s, headers=headers)

    def put(self, value: int) -> Response:
        return self.request("/v1/value", "PUT", b"%d" % value)

    def state(self) -> dict[str, Any]:
        found: dict[str, Any] = self.request("/v1/value").json()
        return found

    def statuses(self) -> dict[str, str]:
        return {member["name"]: member["status"] for member in self.request("/v1/members").json()["members"]}

    def is_ready(self) -> bool:
        if self.process is None or self.process.poll() is not None:
            raise DrillError(f"{self.name} has ended: {' | '.join(self.lines()[-LOG_LINES_SHOWN:])}")
        try:
            return self.request("/readyz").status == 200
        except (OSError, HTTPException):
            return False

    def first_line(self) -> str:
        return next(iter(self.lines("at generation")), "nothing")

    def last_line(self, containing: str) -> str:
        return next(reversed(self.lines(containing)), "nothing")

    def lines(self, containing: str = "", *, all_runs: bool = False) -> list[str]:
        """Return the log lines since the last start that contain `text`, without their prefix."""
        if not self.log.exists():
            return []
        data = self.log.read_bytes()[0 if all_runs else self._log_begins :]
        lines = data.decode("utf-8", "replace").splitlines()
        return [_STAMP.sub("", line) for line in lines if containing in line]
