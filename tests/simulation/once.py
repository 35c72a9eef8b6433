"""`python -m tests.simulation.once`: all hosts call `onevalue once` concurrently, under faults, in virtual time.

Clients (`client/task_attempt.py`) and nodes run production code; only processes, disks and the network are simulated.
Each round uses a new task name. Its command must run at most once, and exactly once unless the client that claimed the
task was killed.
"""

import gc
import sys
from collections.abc import Generator, Mapping
from dataclasses import dataclass, field
from functools import partial
from itertools import pairwise, permutations
from random import Random
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectError
from twisted.logger import globalLogPublisher
from twisted.python.failure import Failure

from onevalue.client.task_attempt import (
    FAILED,
    LIVE_INTERVAL_S,
    SILENCE_MAX_S,
    Fault,
    Pause,
    Print,
    SendRequest,
    Start,
    Step,
    TaskAttempt,
    Wait,
)
from onevalue.common.errors import NotReadyError
from onevalue.features.tasks.register import RefusedTaskError, TaskRequest
from onevalue.features.tasks.service import Tasks
from onevalue.replication.feature_calls import CALL_TIME_MAX_S, had_no_effect
from onevalue.simulation.clock import NodeClock
from onevalue.simulation.cluster import Cluster, Host, Settings, SimNode
from onevalue.simulation.disk import Disk
from onevalue.simulation.network import LATENCIES, HttpResponse, Link
from tests.simulation.run import own_traceback
from tests.simulation.seeds import parser_for, run_seeds

HOSTS = 5
VOTERS = 3

TASKS: dict[str, str] = {}
"""The headers of calls about tasks."""

CALL_S = 5.0
"""Longest call between nodes."""

STATUS = 7
"""Exit status of all commands."""

CALLED_S = 2.0
"""Seconds of a round after which the clients begin."""

ROUND_S = 200.0
"""Virtual seconds after which all clients of a round must have ended."""

FAULTS = ("no_fault", "kill_client", "crash", "crash", "power", "partition", "partition", "one_way", "stall")


@dataclass(frozen=True)
class Calls:
    cluster: Cluster
    node: SimNode

    def call(self, name: str, body: bytes, *, once: bool = False) -> Deferred[bytes]:  # noqa: ARG002  # as in the simulator
        contact = self.node.parts.replicator.contact_of(name)
        endpoint = self.node.endpoint
        if contact is None or endpoint.network.is_cut(endpoint.host, contact.host):
            lost: Deferred[bytes] = Deferred()
            self.node.clock.callLater(CALL_TIME_MAX_S, lost.errback, ConnectError())
            return lost

        def on_response(response: HttpResponse) -> bytes:
            if had_no_effect(response[0]):
                raise NotReadyError("refused", 1.0)
            return response[2]

        return endpoint.network.post(endpoint, contact.host, TASKS, body, CALL_S).addCallback(on_response)

    def is_present(self, name: str) -> bool:
        return self.node.parts.replicator.is_present(name)


@dataclass(eq=False)
class Client:
    """One process of `onevalue once`."""

    name: str
    host: Host
    steps: Generator[Step, Any, int]
    clock: NodeClock
    takes_s: float
    began_s: float | None = None
    status: int | None = None
    output: list[str] = field(default_factory=list)
    reported_s: list[float] = field(default_factory=list)

    @property
    def was_killed(self) -> bool:
        return self.clock.is_dead and self.status is None

    @property
    def was_silent(self) -> bool:
        """Whether the voters have had no contact with it for long enough that its host may be considered lost."""
        times = self.reported_s
        pauses = [later - earlier for earlier, later in pairwise(times)]
        return self.was_killed or max(pauses, default=0.0) > SILENCE_MAX_S - LIVE_INTERVAL_S


class Run:
    """One cluster, running a sequence of rounds."""

    def __init__(self, seed: int) -> None:
        self.rng = Random(f"{seed} once")
        self.violation: str | None = None
        self.runs = self.lost = 0
        self.tasks: dict[str, Tasks] = {}
        self._disks = [Disk(Random(f"{seed} tasks {index}")) for index in range(HOSTS)]
        self.cluster = Cluster(seed, HOSTS, Link(LATENCIES["lan"]), Settings(), self._starting)
        for host in self.cluster.hosts:
            self._start(host)
        self._pass(15)

    def _start(self, host: Host) -> None:
        if host.node is None:
            self.cluster.power_on(host)
            self.cluster.start(host, [peer.address for peer in self.cluster.hosts])

    def _starting(self, node: SimNode, host: Host) -> None:
        """Add the tasks to a node, as `--task-voters` does."""
        entropy = Random(f"{self.cluster.seed} {host.name} {host.runs} tasks")
        tasks = self.tasks[host.name] = Tasks(
            reactor=node.clock,
            wall_clock=node.clock.wall_clock,
            name=host.name,
            voters=[voter.name for voter in self.cluster.hosts[:VOTERS]],
            journal=self._disks[host.index].open(node.clock),
            calls=Calls(self.cluster, node),
            rng=entropy,
            new_id=lambda: entropy.randbytes(8).hex(),
        )
        tasks.setServiceParent(node.service)
        notify = node.endpoint.http
        assert notify is not None

        def receive(headers: dict[str, str], body: bytes) -> Deferred[HttpResponse]:
            if headers is not TASKS:
                return notify(headers, body)
            asked = Deferred.fromCoroutine(tasks.receive(body))
            return asked.addCallbacks(lambda response: (200, {}, response), lambda _: (503, {}, b""))

        node.endpoint.http = receive

    def _pass(self, seconds: float) -> None:
        self.cluster.clock.run_until(self.cluster.clock.now + seconds)

    # A round ----------------------------------------------------------------------------------------------------------

    def round(self, number: int) -> None:
        """Let all hosts call `onevalue once` concurrently under a fault, and check the outcome.

        If the host that claimed the task is lost, all hosts call again with --again.
        """
        name = f"task-{number}"
        rng = self.rng
        takes_s = rng.choice((0.0, rng.uniform(0, 3), rng.uniform(0, 40)))
        clients = [self._client(name, host, takes_s) for host in self.cluster.hosts]
        for _ in range(rng.randrange(1, 4)):
            at_s = rng.choice((0.0, rng.uniform(0, CALLED_S), CALLED_S + rng.uniform(0, 0.05), rng.uniform(0, takes_s)))
            self.cluster.clock.call(at_s, None, getattr(self, f"_{rng.choice(FAULTS)}"), clients)
        self._run_clients(name, clients)
        ran = [client for client in clients if client.began_s is not None]
        killed = [client for client in clients if client.was_killed]
        self._require(len(ran) == 1 or (killed and not ran), f"{name} has run {len(ran)} times", clients)
        statuses = dict.fromkeys(client.status for client in clients if not client.was_killed)
        may_fail = not ran or ran[0].was_silent
        self._require(all(status == STATUS or (status == FAILED and may_fail) for status in statuses), name, clients)
        if FAILED in statuses:
            self.lost += 1
            self._pass(30)  # all nodes are there
            clients = [self._client(name, host, takes_s, again=True) for host in self.cluster.hosts]
            self._run_clients(name, clients)
            ran = [client for client in clients if client.began_s is not None]
            self._require(len(ran) == 1, f"{name} has run {len(ran)} times again", clients)
            self._require(all(client.status == STATUS for client in clients), f"{name}: wrong statuses again", clients)
        self.runs += len(ran)
        self._pass(rng.uniform(0, 10))

    def _run_clients(self, name: str, clients: list[Client]) -> None:
        for client in clients:
            self.cluster.clock.call(CALLED_S + self.rng.uniform(0, 0.01), client.clock, self._advance, client)
        until = self.cluster.clock.now + ROUND_S
        while any(client.status is None and not client.was_killed for client in clients):
            self._pass(1.0)
            if self.cluster.clock.now > until:
                self._require(False, f"{name}: a client has not ended", clients)
                return

    def _client(self, name: str, host: Host, takes_s: float, *, again: bool = False) -> Client:
        clock = NodeClock(self.cluster.clock)
        run = self.rng.randbytes(6).hex()
        turn = TaskAttempt(name, run, clock.seconds, Random(run), again=again)
        return Client(name, host, turn.steps(), clock, takes_s)

    def _require(self, holds: object, what: str, clients: list[Client]) -> None:
        """Record a violation unless the condition holds."""
        if not holds and self.violation is None:
            output = "; ".join(f"{client.host.name} {client.status}: {' '.join(client.output)}" for client in clients)
            self.violation = f"at {self.cluster.clock.now:.3f} s: {what}. {output}"

    # Clients ----------------------------------------------------------------------------------------------------------

    def _advance(self, client: Client, result: Any = None) -> None:
        clock = client.clock
        while True:
            try:
                step = client.steps.send(result)
            except StopIteration as end:
                client.status = end.value
                return
            result = None
            match step:
                case SendRequest(request):
                    self._ask(client, request)
                    return
                case Pause(seconds):
                    clock.callLater(seconds, self._advance, client)
                    return
                case Start():
                    client.began_s = clock.seconds()
                case Wait(seconds):
                    assert client.began_s is not None, "a command starts before its end"
                    left_s = max(0.0, client.began_s + client.takes_s - clock.seconds())
                    status = STATUS if left_s <= seconds else None
                    clock.callLater(min(seconds, left_s), self._advance, client, status)
                    return
                case Print(sentence):
                    client.output.append(sentence)

    def _ask(self, client: Client, request: Mapping[str, Any]) -> None:
        over: list[None] = []

        def end(result: Any) -> None:
            if not over:
                over.append(None)
                self.cluster.clock.call(0.0001, client.clock, self._advance, client, result)

        node = client.host.node
        if node is None:
            end(Fault("no node"))
            return
        client.clock.callLater(10, end, Fault("no answer in time"))

        def ask() -> None:
            asked = Deferred.fromCoroutine(self.tasks[client.host.name].ask(TaskRequest(**request)))
            asked.addCallbacks(respond, refuse)

        def respond(run: Any) -> None:
            if run is not None and run.run == request.get("run") and request["do"] != "look":
                client.reported_s.append(self.cluster.clock.now)
            end(None if run is None else {"name": request["name"], **run._asdict()})

        def refuse(failure: Failure) -> None:
            end(Fault(str(failure.value), final=failure.check(RefusedTaskError) is not None))

        self.cluster.clock.call(0.0001, node.clock, ask)

    # Faults -----------------------------------------------------------------------------------------------------------

    def _no_fault(self, _clients: list[Client]) -> None:
        """Do nothing."""

    def _kill_client(self, clients: list[Client]) -> None:
        self.rng.choice(clients).clock.is_dead = True

    def _crash(self, _clients: list[Client], *, power: bool = False) -> None:
        host = self.rng.choice(self.cluster.hosts)
        self.cluster.crash(host, power=power)
        if power:
            self._disks[host.index].lose_power()
        self.cluster.clock.call(self.rng.uniform(0.5, 15), None, self._start, host)

    def _power(self, clients: list[Client]) -> None:
        before = [host.node for host in self.cluster.hosts]
        self._crash(clients, power=True)
        for client, node in zip(clients, before, strict=True):
            client.clock.is_dead |= node is not None and client.host.node is None

    def _partition(self, _clients: list[Client], *, both: bool = True) -> None:
        side = self.rng.sample([host.address for host in self.cluster.hosts], self.rng.randrange(1, 3))
        pairs = [
            (a.address, b.address)
            for a, b in permutations(self.cluster.hosts, 2)
            if (a.address in side) != (b.address in side) and (both or a.address in side)
        ]
        cuts = self.cluster.network.cuts
        cuts.update(dict.fromkeys(pairs))
        self.cluster.clock.call(self.rng.uniform(0.5, 25), None, lambda: [cuts.pop(pair, None) for pair in pairs])

    def _one_way(self, clients: list[Client]) -> None:
        self._partition(clients, both=False)

    def _stall(self, _clients: list[Client]) -> None:
        node = self.rng.choice(self.cluster.hosts).node
        if node is not None:
            node.clock.stalled_until = self.cluster.clock.now + self.rng.uniform(0.1, 8)


def simulate(seed: int, rounds: int) -> tuple[int, str | None, int, int]:
    """Run some rounds. Return the seed, the first violation, how many tasks have run, and how many hosts were lost."""
    broken: list[str] = []

    def observe(event: Mapping[str, Any]) -> None:
        if (fault := own_traceback(event)) is not None:
            broken.append(fault)

    globalLogPublisher.addObserver(observe)
    try:
        simulation = Run(seed)
        for number in range(rounds):
            simulation.round(number)
            if simulation.violation or broken:
                break
    finally:
        globalLogPublisher.removeObserver(observe)
    result = seed, simulation.violation or next(iter(broken), None), simulation.runs, simulation.lost
    del simulation
    gc.collect()
    return result


def main() -> int:
    parser = parser_for("once", __doc__, 100)
    parser.add_argument("--rounds", type=int, default=10, help="rounds with each seed (10)")
    options = parser.parse_args()
    summary = f"{options.seeds * options.rounds} rounds, {{}} runs, {{}} whose host died"
    return run_seeds(options, partial(simulate, rounds=options.rounds), summary)


if __name__ == "__main__":
    sys.exit(main())
