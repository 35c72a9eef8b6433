"""Test reading a value from a file or standard input."""

import io
import json
import sys
from tempfile import NamedTemporaryFile

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli.inputs.sources import value_from
from onevalue.common.errors import RemoteProtocolError, TooLargeError
from onevalue.document.formats.conversion import SOURCE_SIZE_MAX
from onevalue.document.values import SMALL_SIZE_MAX, canonical


class Endless(io.RawIOBase):
    """What `yes 1` prints. It counts what is read."""

    size = 0

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: bytearray) -> int:
        buffer[:] = (b"1\n" * len(buffer))[: len(buffer)]
        self.size += len(buffer)
        return len(buffer)


class SourceTests(SynchronousTestCase):
    def test_an_endless_input_is_refused_at_once(self) -> None:
        endless = Endless()
        self.patch(sys, "stdin", io.TextIOWrapper(io.BufferedReader(endless)))
        with pytest.raises(TooLargeError, match=r"standard input .* 1000 bytes"):
            value_from("-", 1000)
        assert SOURCE_SIZE_MAX < endless.size <= SOURCE_SIZE_MAX + io.DEFAULT_BUFFER_SIZE

    def test_indentation_does_not_count(self) -> None:
        """Of a large value with a number a line, it is most of the file."""
        numbers = [1] * (SMALL_SIZE_MAX // 2 - 1)
        text = json.dumps({"a": {"b": numbers}}, indent=4)
        assert len(text) > 6 * len(canonical(numbers))
        with NamedTemporaryFile("w", suffix=".json") as file:
            file.write(text)
            file.flush()
            assert value_from(file.name, SMALL_SIZE_MAX + 20) == {"a": {"b": numbers}}

    def test_yaml_is_measured_as_json_and_errors_name_the_file(self) -> None:
        with NamedTemporaryFile("w", suffix=".yaml") as file:
            print("# a comment\n" * 100 + "sale: off", file=file, flush=True)
            assert value_from(file.name, 20) == {"sale": "off"}
            with pytest.raises(TooLargeError):
                value_from(file.name, 10)
            print("release: 1.10", file=file, flush=True)
            with pytest.raises(RemoteProtocolError, match=f"{file.name}, line 102: "):
                value_from(file.name)
