"""No input from one peer stalls a node's reactor for long, or grows its memory without bound.

A separate prober process queries the node and an idle control node simultaneously. Other tests may load the machine, so
each latency is reduced by the control's latency or by the node's run queue wait, whichever is larger. `-s` prints the
figures.

The speed of a virtual machine can halve within a second, so each step also times a fixed computation. The stall that
`make deadlines` checks is scaled from the slowest of those times to a machine that needs REFERENCE_S.
"""

import sys
import time
from collections.abc import Coroutine, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any, Self

import pytest
import pytest_twisted

from onevalue.common.types import Generation, Incarnation, LamportTime, SequenceNumber
from onevalue.document.values import SMALL_SIZE_MAX, VALUE_DEPTH_MAX, Value, canonical
from onevalue.gossip.swim.members import MEMBERS_MAX
from onevalue.gossip.wire.internal_queries import TagFilter, encode_filter
from onevalue.gossip.wire.memberlist_messages import (
    Alive,
    IndirectPing,
    MessageId,
    NodeState,
    NodeStatus,
    PacketMessage,
    Ping,
    PushPull,
    Suspect,
    User,
)
from onevalue.gossip.wire.msgpack_dialect import pack
from onevalue.gossip.wire.packets import PACKET_PARTS_MAX, encode_compressed, encode_message, encode_packet
from onevalue.gossip.wire.serf_messages import (
    STATE_ENTRIES_MAX,
    EventSlot,
    Query,
    SerfState,
    UserEventMessage,
    encode_serf,
)
from onevalue.gossip.wire.streams import PUSH_PULL_NODES_MAX, STREAM_SIZE_MAX, encode_stream
from onevalue.replication.sync_messages import SyncMessage, encode_sync_message
from onevalue.store.state import State
from tests.lab.nodes import GOSSIP_PORT
from tests.lab.processes import Process
from tests.lab.sandbox import Node, Sandbox
from tests.support.load.prober import HTTP, UDP, Sample, read_samples
from tests.support.load.raw import connect, resident_mb, send_datagrams
from tests.support.waiting import at_once, eventually, pause
from tools.bench.deadlines import Deadline

pytestmark = [
    pytest.mark.alone,  # on a busy machine, the streams would time out before the node has decoded them
    pytest.mark.timed,
    pytest.mark.without("key-file", "label"),  # the test sends plain packets and unsigned states
]

REFERENCE_S = 0.015
"""Time of `fixed_work` on a machine on which a node merges 16,000 members in 2 s."""

RESIDENT_MAX_MB = 400.0
"""A node starts at 70 MB. 16,384 members cost 40 MB, and pending decodes, merges and sends the rest."""

SETTLE_S = 0.3
IDLE_WITHIN_S = 40.0
STREAM_WITHIN_S = 60.0
BOMBS_PER_S = 60.0
HALF_STREAMS = 6
NOWHERE = b"\x7f\xfa"
VSN = bytes([1, 5, 2, 2, 5, 4])


def address(index: int) -> bytes:
    return NOWHERE + index.to_bytes(2, "big")


def forged(count: int, incarnation: int = 1, status: NodeStatus = NodeStatus.ALIVE) -> tuple[NodeState, ...]:
    number = Incarnation(incarnation)
    return tuple(NodeState(f"m-{i}", address(i), GOSSIP_PORT, b"", number, status, VSN) for i in range(count))


def push_pull(nodes: Sequence[NodeState], state: SerfState | bytes = b"") -> bytes:
    return encode_stream(PushPull(False, tuple(nodes), state), compress=False)


def push_pull_head(nodes: int = 0, user_state_size: int = 0) -> bytes:
    """Return the start of a push/pull that claims this many nodes and bytes of user state."""
    header = {b"Join": False, b"Nodes": nodes, b"UserStateLen": user_state_size}
    return bytes([MessageId.PUSH_PULL]) + pack(header)


def claims() -> list[bytes]:
    """Return streams that announce far more than they contain."""
    return [
        push_pull_head(nodes=1_000_000) + bytes(1000),
        push_pull_head(user_state_size=100_000_000) + bytes(1000),
        bytes([MessageId.ENCRYPT]) + b"\xff\xff\xff\xff" + bytes(1000),
    ]


def half_stream() -> bytes:
    """Return a stream with the maximum number of minimal members, except the last."""
    node = b"\x81\xa4Addr\xc4\x04" + address(1)
    return push_pull_head(PUSH_PULL_NODES_MAX) + node * (PUSH_PULL_NODES_MAX - 1)


def serf_state(**fields: Any) -> SerfState:
    nothing: dict[str, Any] = dict.fromkeys(("ltime", "event_ltime", "query_ltime"), LamportTime(1))
    return SerfState(**{**nothing, "status_ltimes": {}, "left_members": (), "events": (), **fields})


def large_states() -> dict[str, SerfState]:
    count = STATE_ENTRIES_MAX - 10
    names = [f"m-{index}" for index in range(count)]
    half = names[: count // 2]
    slots = tuple(EventSlot(LamportTime(index), (("e", b"x"),)) for index in range(1, count // 7))
    crowd = tuple((f"e{index}", b"") for index in range(250))
    crowded = tuple(EventSlot(LamportTime(20_000 + index), crowd) for index in range(150))
    return {
        "times of members": serf_state(status_ltimes=dict.fromkeys(names, LamportTime(5))),
        "members who left": serf_state(left_members=tuple(names)),
        "both": serf_state(status_ltimes=dict.fromkeys(half, LamportTime(9)), left_members=tuple(half)),
        "empty slots": serf_state(events=(None,) * count),
        "slots of one event": serf_state(events=slots),
        "slots of many events": serf_state(events=crowded),
    }


def stream_bomb() -> bytes:
    """Return a few kilobytes that expand to the maximum size and are not a valid message."""
    return encode_compressed(bytes([MessageId.USER]) * (STREAM_SIZE_MAX - 1))


def packet(messages: Sequence[PacketMessage]) -> bytes:
    parts = [encode_message(message) for message in messages]
    half = len(parts) // 2
    inner = [
        encode_packet(some[i : i + 100], compress=False, crc=False)
        for some in (parts[:half], parts[half:])
        for i in range(0, len(some), 100)
    ]
    return encode_packet(inner, compress=True, crc=False)


def query(number: int, filters: tuple[bytes, ...]) -> User:
    fields = (LamportTime(7), number, address(1), GOSSIP_PORT, "m-1", filters, 1, 0, 10**9, "q", b"")
    return User(encode_serf(Query(*fields)))


def packet_bombs(count: int) -> list[bytes]:
    """Return small datagrams of every kind that cause the maximum amount of work."""
    numbers = range(PACKET_PARTS_MAX - 10)
    costly = (encode_filter(TagFilter("http", "(x*){300}x")),) * 8
    bombs: list[bytes] = []
    for turn in range(count // 7 + 1):
        first = turn * len(numbers) % MEMBERS_MAX
        bombs += [
            packet([Ping(SequenceNumber(i), "") for i in numbers]),
            packet([IndirectPing(SequenceNumber(i), address(i), GOSSIP_PORT, f"m-{i}", True) for i in numbers]),
            packet(
                [
                    Alive(Incarnation(turn + 2), f"m-{first + i}", address(first + i), GOSSIP_PORT, b"", VSN)
                    for i in numbers
                ]
            ),
            packet([Suspect(Incarnation(turn + 2), f"m-{first + i}", "m-1") for i in numbers]),
            packet([query(1000 * turn + i, ()) for i in numbers]),
            packet([query(1000 * turn + 500 + i, costly) for i in numbers[:100]]),
            packet([User(encode_serf(UserEventMessage(LamportTime(turn + 1), f"e{i}", b""))) for i in numbers]),
        ]
    return bombs[:count]


def fixed_work() -> float:
    """Return the median duration of five runs of a fixed computation."""

    def once() -> float:
        begun = time.perf_counter()
        sum(number * number % 7 for number in range(200_000))
        return time.perf_counter() - begun

    return median(once() for _ in range(5))


@dataclass(frozen=True, slots=True)
class Figures:
    """The measurements of one step. `slowness` is 1 on a machine that needs REFERENCE_S for the fixed work."""

    step: str
    took_s: float
    worst_s: float
    over_s: float
    control_s: float
    resident_mb: float
    slowness: float

    def __str__(self) -> str:
        times = (self.worst_s, self.over_s, self.control_s)
        worst, over, control = (f"{1000 * each:6.1f} ms" for each in times)
        figures = f"worst {worst}, own {over}, control {control}, {self.resident_mb:4.0f} MB, slow {self.slowness:.1f}"
        return f"{self.step:28} {self.took_s:4.1f} s, {figures}"


def own_share_s(sample: Sample, control: Sequence[Sample]) -> float:
    """Return the latency without the machine's share (see the module docstring)."""
    meanwhile = [each.took_s for each in control if each.sent < sample.received and each.received > sample.sent]
    return sample.took_s - max(sample.queued_s, *meanwhile, 0.0)


class Watch:
    """The loaded node, a control node, and the latencies of both."""

    def __init__(self, sandbox: Sandbox) -> None:
        self.node = sandbox.node("node", options=["--debug-interval", "1"])
        self.figures: list[Figures] = []
        self._control = sandbox.node("control")
        self._directory = sandbox.directory
        self._path = sandbox.directory / "samples"
        self._prober: Process | None = None

    async def __aenter__(self) -> Self:
        await at_once(self.node.start(), self._control.start())
        hosts = [f"{node.host}={_pid(node)}" for node in (self.node, self._control)]
        command = [sys.executable, "-m", "tests.support.load.prober", str(self._path), *hosts]
        self._prober = Process("prober", command, {"PYTHONPATH": str(Path(__file__).parents[3])}, self._directory)

        async def measured() -> bool:
            self._prober.assert_running()
            return len(read_samples(self._path)) > 100

        await eventually(measured, 10, "the prober measures")
        return self

    async def __aexit__(self, *error: object) -> None:
        if self._prober is not None:
            await self._prober.kill()

    async def during(
        self, step: str, load: Coroutine[Any, Any, object], protocols: Sequence[str] = (UDP, HTTP)
    ) -> None:
        """Run the step, and measure until the node is idle again."""
        begun = time.monotonic()
        await load
        await eventually(self._is_idle, IDLE_WITHIN_S, f"{step}: the node is idle again")
        await pause(SETTLE_S)
        samples = [each for each in read_samples(self._path) if each.received > begun and each.protocol in protocols]
        node = [each for each in samples if each.host == self.node.host]
        control = [each for each in samples if each.host != self.node.host]
        figures = Figures(
            step,
            time.monotonic() - begun,
            max(each.took_s for each in node),
            max(own_share_s(each, control) for each in node),
            max(each.took_s for each in control),
            resident_mb(_pid(self.node)),
            max(1.0, fixed_work() / REFERENCE_S),
        )
        print(figures)  # noqa: T201  # shown with -s
        self.figures.append(figures)

    async def assert_unharmed(self) -> None:
        slowness = max(each.slowness for each in self.figures)
        Deadline.STALL.record(max(each.over_s for each in self.figures) / slowness)
        assert [each for each in self.figures if each.resident_mb > RESIDENT_MAX_MB] == []
        assert await self.node.get() == "42"
        assert (await self.node.set(43)).status == 200
        assert "Traceback" not in self.node.output

    async def counters(self) -> dict[str, int]:
        engine = await self._engine()
        return {**engine["counters"], **engine["swim"]["counters"]}

    async def _engine(self) -> Any:
        return (await self.node.call("GET", "/v1/status", timeout_s=20)).json()["engine"]

    async def _is_idle(self) -> bool:
        engine = await self._engine()
        return bool(engine["unmerged"] == engine["swim"]["unmerged"] == engine["inbound_streams"] == 0)

    async def send(self, *streams: bytes) -> None:
        async def send_one(data: bytes) -> None:
            raw = await connect(self.node.host, GOSSIP_PORT, data)
            await raw.closed(STREAM_WITHIN_S)

        await at_once(*(send_one(data) for data in streams))


def _pid(node: Node) -> int:
    assert node.process is not None
    return node.process.pid


@pytest_twisted.ensureDeferred
async def test_false_claims_and_bombs_on_streams(sandbox: Sandbox) -> None:
    async with Watch(sandbox) as watch:
        await watch.during("nothing", pause(1.0))
        await watch.during("false claims", watch.send(*claims()))

        async def half_streams() -> None:
            raws = [await connect(watch.node.host, GOSSIP_PORT, half_stream()) for _ in range(HALF_STREAMS)]
            await pause(3.0)
            for raw in raws:
                raw.abort()

        await watch.during("half streams", half_streams())
        await watch.during("bombs", watch.send(*[stream_bomb()] * 6))
        user = encode_stream(User(bytes(STREAM_SIZE_MAX - 100)), compress=False)
        await watch.during("user messages of 8 MiB", watch.send(*[user] * 4))
        long_state = encode_serf(serf_state(events=(None,) * (STATE_ENTRIES_MAX - 10)))
        await watch.during("a state as a user message", watch.send(encode_stream(User(long_state), compress=False)))
        counters = await watch.counters()
        assert counters["malformed"] >= 2 + HALF_STREAMS + 6
        assert (counters["undecipherable"], counters["streams_refused"], counters["push_pulls"]) == (1, 5, 0)
        await watch.assert_unharmed()


@pytest_twisted.ensureDeferred
async def test_forged_members_and_a_long_state(sandbox: Sandbox) -> None:
    """A short version of the next test."""
    async with Watch(sandbox) as watch:
        await watch.during("16000 members", watch.send(encode_compressed(push_pull(forged(16_000)))))
        await watch.during("GET /v1/members", watch.node.call("GET", "/v1/members", timeout_s=20))
        await watch.during("a long state", watch.send(push_pull((), large_states()["both"])))
        assert (await watch.counters())["push_pulls"] >= 2
        await watch.assert_unharmed()


@pytest_twisted.ensureDeferred
async def test_forged_members_and_long_states(sandbox: Sandbox) -> None:
    async with Watch(sandbox) as watch:
        few = push_pull(forged(16_000))
        await watch.during("16000 members", watch.send(few))
        most = push_pull(forged(PUSH_PULL_NODES_MAX, 2))
        await watch.during("65536 members", watch.send(most))
        await watch.during("65536 members, compressed", watch.send(encode_compressed(most)))
        await watch.during("65536 members, 3 at once", watch.send(*[most] * 3))
        await watch.during("all are suspected", watch.send(push_pull(forged(16_000, 3, NodeStatus.DEAD))))
        await watch.during("GET /v1/members", watch.node.call("GET", "/v1/members", timeout_s=20))
        for what, state in large_states().items():
            await watch.during(f"state: {what}", watch.send(push_pull((), state)))
        state = serf_state(status_ltimes=dict.fromkeys((f"x-{index}" for index in range(10_000)), LamportTime(5)))
        await watch.during("20 states at once", watch.send(*[push_pull((), state)] * 20))
        counters = await watch.counters()
        assert counters["members_refused"] > PUSH_PULL_NODES_MAX
        assert counters["push_pulls_refused"] > 0
        await watch.assert_unharmed()


@pytest_twisted.ensureDeferred
async def test_expensive_packets_do_not_stall_http(sandbox: Sandbox) -> None:
    """Pings queue behind these packets, so only HTTP is measured."""
    async with Watch(sandbox) as watch:
        await watch.during("8000 members", watch.send(push_pull(forged(8000))))
        bombs = packet_bombs(70) * 3
        assert max(map(len, bombs)) < 10_000
        await watch.during("packets", send_datagrams_slowly(watch.node.host, bombs), [HTTP])
        await watch.during("empty packets", send_datagrams(watch.node.host, [b""] * 40_000, per_s=40_000), [HTTP])
        await watch.during("nothing", pause(1.0))
        counters = await watch.counters()
        assert counters["pings_refused"] > 0
        assert counters["serf_queries_unread"] > 0
        await watch.assert_unharmed()


@pytest_twisted.ensureDeferred
async def test_large_values(sandbox: Sandbox) -> None:
    deep: Value = []
    for _ in range(VALUE_DEPTH_MAX - 2):
        deep = [deep]
    costly: dict[str, Value] = {
        "deep": [deep] * (SMALL_SIZE_MAX // (2 * VALUE_DEPTH_MAX) - 100),
        "floats": [index / 7 for index in range(6_000)],
        "keys": {f"key-{index}": index for index in range(6_000)},
    }
    async with Watch(sandbox) as watch:
        node = watch.node

        async def push(value: Value, generation: int) -> None:
            state = State(Generation(generation), value, "n2", 1.0)
            body = encode_sync_message(SyncMessage("n2", learning=False, state=state))
            response = await node.call("POST", "/notify", data=body, timeout_s=60)
            assert response.status == 200, response.text[:200]

        async def write(value: Value) -> None:
            assert (await node.call("PUT", "/v1/value", data=canonical(value), timeout_s=60)).status == 200

        for what, value in costly.items():
            await watch.during(f"30 pushes: {what}", at_once(*(push(value, 10 + each) for each in range(30))))
        await watch.during("60 readers", at_once(*(node.call("GET", "/v1/value", timeout_s=60) for _ in range(60))))
        small = [deep] * (SMALL_SIZE_MAX // (4 * VALUE_DEPTH_MAX) - 100)
        await watch.during("60 writes", at_once(*(write(small) for _ in range(60))))
        assert (await node.set(42)).status == 200
        await watch.assert_unharmed()


async def send_datagrams_slowly(host: str, datagrams: Sequence[bytes]) -> None:
    for datagram in datagrams:
        await send_datagrams(host, [datagram], per_s=50 * BOMBS_PER_S)
