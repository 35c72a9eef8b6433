"""The fuzz targets pass on their seeds and on mutations of them, and can detect bugs."""

import random
from types import ModuleType

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.gossip.wire.memberlist_messages import Err
from onevalue.gossip.wire.packets import Packet, decode_packet
from onevalue.gossip.wire.streams import encode_stream
from onevalue.web.server.response_cache import ResponseCache
from tests.fuzz import fuzz_node, fuzz_packets, fuzz_streams
from tests.fuzz.targets import NAMES, SLOW_S, SlowError, Target, load, run_timed

MUTATIONS = {"packets": 500, "streams": 300, "node": 40, "reads": 40, "rpc": 300, "redis": 100}
"""So many of each target: its inputs take about 0.1 to 15 ms."""

_ODD = [0x00, 0x7F, 0x80, 0x90, 0xC0, 0xC6, 0xCF, 0xDB, 0xDD, 0xDF, 0xFF]
"""Bytes that are msgpack type markers or edge values."""


def mutated(data: bytes, other: bytes, chance: random.Random) -> bytes:
    for _ in range(chance.randrange(1, 4)):
        start = chance.randrange(len(data) + 1)
        end = min(len(data), start + chance.randrange(9))
        replacement = chance.choice(
            [bytes([chance.choice(_ODD)]), b"", data[start:end] * chance.randrange(2, 9), other[start:], data[:start]]
        )
        data = data[:start] + replacement + data[end:]
    return data


def run_seeds(target: Target) -> None:
    for seed in target.seeds():
        assert len(seed) <= target.size_max
        target.run(seed)


class TargetTests(SynchronousTestCase):
    @pytest.mark.slow
    def test_seeds(self) -> None:
        for name in NAMES:
            assert len(set(load(name).seeds())) > 100, name
            run_seeds(load(name))

    @pytest.mark.slow
    def test_mutations(self) -> None:
        for name in NAMES:
            chance = random.Random(name)
            target = load(name)
            seeds = target.seeds()
            for _ in range(MUTATIONS[name]):
                target.run(mutated(chance.choice(seeds), chance.choice(seeds), chance)[: target.size_max])

    def test_empty_input(self) -> None:
        for name in NAMES:
            load(name).run(b"")


class FailureTests(SynchronousTestCase):
    """Each target detects an injected bug."""

    def _break(self, module: ModuleType | type, name: str, by: object) -> None:
        self.patch(module, name, by)

    def _check_detects(self, name: str) -> None:
        with pytest.raises(AssertionError):
            run_seeds(load(name))

    def test_a_lost_message_is_detected(self) -> None:
        self._break(fuzz_packets, "decode_packet", lambda data: Packet(decode_packet(data).messages[:-1]))
        self._check_detects("packets")

    def test_a_wrong_encoding_is_detected(self) -> None:
        self._break(fuzz_streams, "encode_stream", lambda _, compress: encode_stream(Err("no"), compress=compress))
        self._check_detects("streams")

    def test_an_oversized_datagram_is_detected(self) -> None:
        self._break(fuzz_node, "DATAGRAM_SIZE_MAX", 64)
        self._check_detects("node")

    @pytest.mark.slow
    def test_a_stale_cached_response_is_detected(self) -> None:
        self._break(ResponseCache, "clear", lambda _: None)
        self._check_detects("reads")

    def test_slow_inputs(self) -> None:
        target = Target(run=lambda _: sorted(range(1000)).clear(), seeds=list, size_max=1)
        assert 0.0 < run_timed(target, b"") < SLOW_S
        with pytest.raises(SlowError):
            run_timed(target, b"", slow_s=0.0)
