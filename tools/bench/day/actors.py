"""What people, pipelines and browsers do during the day. Both the scenes and the costs use these."""

import json
import secrets
import selectors
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from itertools import count
from typing import NamedTuple

from tests.support.flags.company import yaml_of
from tools.bench.day.company import ADMIN, FLAG_COUNT, STAFF, TEAMS, USER, Company, company_flags, content_of, switch_of

BULK = "POST /ofrep/v1/evaluate/flags"
FIRST_REQUESTS = 40
WRITE_SIZE = 500

WORKER = f"""
import sys, threading, time, onevalue

thread_count = int(sys.argv[1])
flags = onevalue.watch(name="worker")
flags.value
together = threading.Barrier(thread_count)
results = []

def handle():
    together.wait()
    results.append(flags.enabled("{TEAMS[1]}.{switch_of(TEAMS[1])}", user="ann"))

start_s = time.process_time()
for _ in range({FIRST_REQUESTS} // thread_count):
    threads = [threading.Thread(target=handle) for _ in range(thread_count)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
print(time.process_time() - start_s)
assert results == [True] * {FIRST_REQUESTS}
"""

_serial_numbers = count(1)


def new_version() -> str:
    return f"v{next(_serial_numbers)}"


@contextmanager
def repeating(action: Callable[[], object], pause_s: float = 0.0) -> Iterator[threading.Event]:
    """Repeat an action in a thread, and raise its error after the block. The event says that it has run once."""
    has_run = threading.Event()
    is_stopped = threading.Event()

    def repeat() -> None:
        while True:
            try:
                action()
            finally:
                has_run.set()
            if is_stopped.wait(pause_s):
                return

    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(repeat)
        try:
            yield has_run
        finally:
            is_stopped.set()
            result.result()


def fetch_all_flags(company: Company, index: int, users: Sequence[object]) -> None:
    """Send one OFREP request for each user, all at once. Raise an error if any request or flag fails."""
    with ExitStack() as stack:
        bodies = [{"context": {"targetingKey": f"user-{user}", **USER}} for user in users]
        connections = [stack.enter_context(closing(company.send(index, BULK, body))) for body in bodies]
        for connection in connections:
            if failed_count := content_of(connection.getresponse()).count(b"errorCode"):
                raise RuntimeError(f"{failed_count} valid flags failed in OFREP")


@contextmanager
def event_streams(company: Company, index: int, path: str, length: int) -> Iterator[Callable[[bytes], list[int]]]:
    """Open streams. Yield a function that waits briefly, and returns the numbers of those that received a marker."""
    with selectors.DefaultSelector() as selector, ExitStack() as stack:
        for number in range(length):
            connection = stack.enter_context(closing(company.send(index, f"GET {path}")))
            selector.register(connection.sock, selectors.EVENT_READ, (number, connection.sock))

        def receive(marker: bytes) -> list[int]:
            numbers = []
            for ready, _ in selector.select(0.1):
                number, stream = ready.data
                data = stream.recv(1 << 20)
                if not data or data.startswith((b"HTTP/1.1 4", b"HTTP/1.1 5")):
                    raise ConnectionError(f"the node ended a stream of {path}: {data[:200]!r}")
                if marker in data:
                    numbers.append(number)
            return numbers

        yield receive


@contextmanager
def open_page(company: Company) -> Iterator[threading.Event]:
    """Make the requests of a page at the first node: it follows its stream, and fetches the rows of each new state."""
    cursor = ""

    def load_rows() -> None:
        nonlocal cursor
        has_more = True
        while has_more:
            batch = json.loads(company.request(0, f"GET /v1/page/keys?since={cursor}"))
            cursor = batch["cursor"]
            has_more = batch["has_more"]

    with event_streams(company, 0, "/v1/live", 1) as receive:

        def follow() -> None:
            if receive(b"event: state") or not cursor:
                load_rows()

        with repeating(follow) as has_loaded:
            yield has_loaded


class ConcurrentWrites(NamedTuple):
    were_concurrent: bool  # whether neither node had seen the other's write
    responses_size: int


def write_concurrently(company: Company) -> ConcurrentWrites:
    """Write at the second and third node."""
    size = 0
    with ExitStack() as stack:
        connections = []
        for index in (1, 2):
            patch = {TEAMS[index]: {"notice": secrets.token_hex(WRITE_SIZE // 2)}}
            connection = company.send(index, "PATCH /v1/value", patch, TEAMS[index])
            connections.append(stack.enter_context(closing(connection)))
        generations = set()
        for connection in connections:
            response = connection.getresponse()
            size += len(content_of(response))
            generations.add(response.headers["ETag"].partition("-")[0])
    return ConcurrentWrites(len(generations) == 1, size)


def start_worker(company: Company, thread_count: int) -> float:
    """Return the CPU seconds of a new process's first checks of a flag, of which so many run at once."""
    return float(company.run_python(1, ADMIN, ["-c", WORKER, str(thread_count)]))


class Pipeline:
    """Applies a file with all flags, in which one key has changed."""

    _KEY = "deployed"
    _PLACEHOLDER = "the-version"

    def __init__(self, company: Company) -> None:
        self._company = company
        self._version = new_version()
        document: dict[str, dict[str, object]] = {team: {} for team in TEAMS}
        for team, name, flag in company_flags(FLAG_COUNT):
            document[team][name] = flag
        self._text = yaml_of({**document, "segments": {"staff": STAFF}, self._KEY: self._PLACEHOLDER})
        company.request(2, "PATCH /v1/value", {self._KEY: self._version})

    def apply(self) -> float:
        """Return the CPU seconds of the command."""
        base = self._save("base.yaml")
        self._version = new_version()
        return self._company.command(2, ADMIN, "apply", self._save("new.yaml"), "--base", base)

    def _save(self, name: str) -> str:
        (self._company.directory / name).write_text(self._text.replace(self._PLACEHOLDER, self._version))
        return name
