"""LZW returns the bytes of Go's encoder, reads what any encoder may write, and keeps its bounds."""

import contextlib  # not "suppress" itself: trial reads a list of that name from the module
import json
import random
from collections.abc import Iterable

import pytest
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import RemoteProtocolError
from onevalue.gossip.wire.lzw import compress, decompress
from tests.support.gossip.wire_vectors import DATA
from tests.support.seeds import given
from tests.support.strategies import PROPERTY

CLEAR, EOF = 256, 257


def pack(codes: Iterable[tuple[int, int]]) -> bytes:
    bits = position = 0
    for code, width in codes:
        bits |= code << position
        position += width
    return bits.to_bytes((position + 7) // 8, "little")


class LzwTests(SynchronousTestCase):
    def test_output_matches_the_go_encoder(self) -> None:
        pairs = json.loads((DATA / "lzw.json").read_text())["lzw"]
        assert len(pairs) == 29
        for pair in pairs:
            plain, compressed = bytes.fromhex(pair["plain"]), bytes.fromhex(pair["compressed"])
            assert compress(plain) == compressed, pair["name"]
            assert decompress(compressed, len(plain)) == plain, pair["name"]

    def test_the_last_code_may_fill_and_reset_the_table(self) -> None:
        """Count the code before the end too: 3838 codes without a hit are followed by a clear, fewer are not."""
        plain = bytes(start * step % 256 for step in range(1, 32, 2) for start in range(256))  # no pair comes twice
        for size in (3836, 3837, 3838):
            codes = [(CLEAR, 9)] + [(byte, (EOF + index).bit_length()) for index, byte in enumerate(plain[:size])]
            codes += [(CLEAR, 12), (EOF, 9)] if size == 3838 else [(EOF, 12)]
            assert compress(plain[:size]) == pack(codes)
            assert decompress(pack(codes), size) == plain[:size]

    def test_a_full_table_stays_until_a_clear_code(self) -> None:
        plain = bytes(index * 7 % 251 for index in range(5000))
        codes, high, width = [(CLEAR, 9)], EOF, 9
        for byte in plain:
            codes.append((byte, width))
            high = min(high + 1, 4095)
            width = min(max(9, high.bit_length()), 12)
        codes += [(CLEAR, 12), (plain[0], 9), (EOF, 9)]
        assert decompress(pack(codes), 6000) == plain + plain[:1]

    def test_bytes_after_the_end_code_are_ignored(self) -> None:
        assert decompress(compress(b"value") + b"\xff\xff", 5) == b"value"

    def test_data_that_expands_beyond_the_bound_is_refused(self) -> None:
        data = compress(bytes(100_000))
        assert len(data) < 1000
        assert decompress(data, 100_000) == bytes(100_000)
        with pytest.raises(RemoteProtocolError, match="more than 99999 bytes"):
            decompress(data, 99_999)

    def test_data_without_an_end_or_with_an_unknown_code_is_refused(self) -> None:
        for name, data in {
            "nothing": b"",
            "no end": pack([(CLEAR, 9), (65, 9)]),
            "first code has no entry": pack([(CLEAR, 9), (258, 9), (EOF, 9)]),
            "code above the next entry": pack([(CLEAR, 9), (65, 9), (259, 9), (EOF, 9)]),
        }.items():
            with pytest.raises(RemoteProtocolError):
                raise AssertionError(f"{name}: {decompress(data, 1000)!r}")

    def test_a_code_may_stand_for_the_entry_that_it_completes(self) -> None:
        assert decompress(pack([(CLEAR, 9), (65, 9), (258, 9), (EOF, 9)]), 10) == b"AAA"


class LzwPropertyTests(SynchronousTestCase):
    @PROPERTY
    @given(st.binary(max_size=300), st.integers(1, 60))
    def test_compressed_data_round_trips(self, piece: bytes, times: int) -> None:
        plain = piece * times
        assert decompress(compress(plain), len(plain)) == plain

    @pytest.mark.slow
    @PROPERTY
    @given(st.integers(0), st.integers(3500, 9000), st.integers(2, 256))
    def test_data_that_resets_the_table_round_trips(self, seed: int, size: int, letters: int) -> None:
        rng = random.Random(seed)
        plain = bytes(rng.randrange(letters) for _ in range(size))
        assert decompress(compress(plain), size) == plain

    @PROPERTY
    @given(st.binary(max_size=300))
    def test_any_bytes_are_decompressed_or_refused(self, data: bytes) -> None:
        with contextlib.suppress(RemoteProtocolError):
            assert len(decompress(data, 1000)) <= 1000
