"""Real application servers, whose workers run the programs in tests/data/workers."""

import os
import signal
import sys
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from itertools import count
from pathlib import Path

from tests.lab.processes import Process
from tests.lab.sandbox import START_WITHIN_S, free_address, request
from tests.support.waiting import POLL_S, at_once, eventually

ROOT = Path(__file__).parents[2]
PROGRAMS = ROOT / "tests" / "data" / "workers"
CONCURRENT_JOBS = 4


def _exists(pid: int) -> bool:
    return Path(f"/proc/{pid}").exists()


class Server(ABC):
    """A master and its workers, in a process group of their own."""

    worker_count = 2
    stop_signal = "TERM"
    recycle_signal = signal.SIGTERM

    def __init__(self, words: Sequence[str], directory: Path, environ: Mapping[str, str]) -> None:
        self._words = words
        self._directory = directory
        self._environ = {
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "PYTHONPATH": f"{ROOT}:{PROGRAMS}",
            "HOME": str(directory),
            **environ,
        }
        self._masters: list[Process] = []

    @property
    def output(self) -> str:
        return "".join(master.output for master in self._masters)

    @abstractmethod
    def _command(self) -> list[str]: ...

    @abstractmethod
    async def _run_job(self) -> str:
        """Have any worker run `shop.work`, and return its result."""

    async def start(self) -> None:
        self._masters.append(Process(self._words[0], self._command(), self._environ, self._directory))

    async def stop(self) -> None:
        self._masters[-1].signal(self.stop_signal)
        await self._masters[-1].ended()

    async def kill(self) -> None:
        for master in self._masters:
            master.signal_group("KILL")
            await master.ended()

    async def recycle(self, workers: set[int]) -> None:
        """End these workers gracefully, so that the master starts new ones."""
        for pid in workers:
            os.kill(pid, self.recycle_signal)

        async def have_ended() -> bool:
            return not any(map(_exists, workers))

        await eventually(have_ended, START_WITHIN_S, "the old workers have ended")

    async def readings(self) -> dict[int, set[str]]:
        """Run jobs until every worker has had one. Return the values of the setting that each has read, by its pid."""
        readings: dict[int, set[str]] = {}

        async def run_job() -> None:
            pid, mode = (await self._run_job()).split()
            readings.setdefault(int(pid), set()).add(mode)

        async def all_have_worked() -> bool:
            self._masters[-1].assert_running()
            await at_once(*(run_job() for _ in range(CONCURRENT_JOBS)))
            return len(readings) >= self.worker_count

        await eventually(all_have_worked, START_WITHIN_S, "every worker has run a job")
        return readings


class WebServer(Server):
    """An HTTP server. In its command, {address} stands for {host} and the port to listen on, 8000."""

    def __init__(self, words: Sequence[str], directory: Path, environ: Mapping[str, str]) -> None:
        super().__init__(words, directory, environ)
        self._host = free_address()
        self._address = f"{self._host}:8000"

    def _command(self) -> list[str]:
        return [word.format(address=self._address, host=self._host) for word in self._words]

    async def _run_job(self) -> str:
        return (await request("GET", f"http://{self._address}/")).text


class Uwsgi(WebServer):
    stop_signal = "INT"  # TERM makes it reload
    recycle_signal = signal.SIGHUP

    @property
    def _stats_address(self) -> str:
        return f"{self._host}:8001"

    def _command(self) -> list[str]:
        return [*super()._command(), "--stats", self._stats_address, "--stats-http"]

    async def stop(self) -> None:
        """Wait for idle workers first. One that is still busy just after its response would skip its exit handlers."""

        async def are_all_idle() -> bool:
            stats = (await request("GET", f"http://{self._stats_address}/")).json()
            return all(worker["status"] == "idle" for worker in stats["workers"])

        await eventually(are_all_idle, START_WITHIN_S, "every worker is idle")
        await super().stop()


class SingleProcess(WebServer):
    """A server that is its own only worker, and that a supervisor restarts."""

    worker_count = 1

    async def recycle(self, _workers: set[int]) -> None:
        await self.stop()
        await self.start()


class PoolServer(WebServer):
    """A service that passes its jobs to a `multiprocessing.Pool`, and replaces that on request."""

    async def recycle(self, _workers: set[int]) -> None:
        assert (await request("POST", f"http://{self._address}/", timeout_s=START_WITHIN_S)).status == 200


class CeleryWorker(Server):
    def __init__(self, words: Sequence[str], directory: Path, environ: Mapping[str, str]) -> None:
        from celery import Celery  # noqa: PLC0415  # only installed for the end-to-end tests

        super().__init__(words, directory, {**environ, "C_FORCE_ROOT": "yes"})
        self._job_numbers = count()
        self._outbox = directory / "outbox"
        self._queue = directory / "queue"
        self._outbox.mkdir()
        self._queue.mkdir()
        folders = dict.fromkeys(("data_folder_in", "data_folder_out"), str(self._outbox))
        folders["control_folder"] = str(directory / "sender")
        self._sender = Celery(broker="filesystem://", broker_transport_options=folders, set_as_current=False)

    def _command(self) -> list[str]:
        return list(self._words)

    async def recycle(self, workers: set[int]) -> None:
        """Let Celery recycle the workers. One that is killed by a signal can leave a queue of the pool locked."""
        remaining = set(workers)

        async def have_all_grown() -> bool:
            pid, _ = (await self._run_job("grow")).split()
            remaining.discard(int(pid))
            return not remaining

        await eventually(have_all_grown, START_WITHIN_S, "the old workers have exceeded their memory limit")

    async def _run_job(self, task: str = "work") -> str:
        result = self._directory / f"result-{next(self._job_numbers)}"
        with self._sender.connection_for_write() as connection:
            self._sender.send_task(task, [str(result)], connection=connection)
        for message in self._outbox.iterdir():  # a worker could otherwise read half of a message
            message.rename(self._queue / message.name)

        async def is_done() -> bool:
            self._masters[-1].assert_running()
            return result.read_text(encoding="ascii").endswith("\n")

        await eventually(is_done, START_WITHIN_S, "a worker has run the task", POLL_S)
        return result.read_text(encoding="ascii")
