"""Test strict reading of JSON, and canonical JSON."""

import json

import pytest
from hypothesis import strategies as st
from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import RemoteProtocolError, TooLargeError
from onevalue.document.values import (
    VALUE_DEPTH_MAX,
    VALUE_MAX,
    VALUE_MIN,
    Value,
    canonical,
    is_deeper,
    object_text,
    parse_json,
    parse_value,
    parse_value_in_steps,
)
from tests.support.golden import check_wording
from tests.support.seeds import given
from tests.support.strategies import PROPERTY, values


def nested(depth: int) -> bytes:
    return b"[" * depth + b"]" * depth


class ReadingTests(SynchronousTestCase):
    @PROPERTY
    @given(values, st.booleans())
    def test_values_round_trip(self, value: Value, escaped: bool) -> None:
        assert canonical(parse_json(canonical(value))) == canonical(value)
        text = json.dumps(value, indent=1, ensure_ascii=escaped)
        assert canonical(parse_json(text.encode())) == canonical(value)

    @PROPERTY
    @given(st.binary(max_size=60) | st.text('[]{}":,\\u0dD8cefal1-.+ ', max_size=40).map(str.encode))
    def test_any_bytes_are_a_value_or_refused(self, text: bytes) -> None:
        try:
            value = parse_json(text)
        except RemoteProtocolError:
            return
        assert canonical(parse_json(canonical(value))) == canonical(value)

    def test_ambiguous_json_is_rejected(self) -> None:
        for text in [
            *(b"", b"1\n2", b"\xff", b'"\xed\xa0\x80"', b'"\\ud800"', b'{"\\udc00": 1}', b'"\t"'),
            *(b'{"a": 1, "b": 2, "a": 1}', b'{"a": 1, "\\u0061": 1}', b"NaN", b"[-Infinity]", b"1e999", b"-1e999"),
            *(str(VALUE_MAX + 1).encode(), str(VALUE_MIN - 1).encode(), b"1" * 5000),
        ]:
            with pytest.raises(RemoteProtocolError) as raised:
                parse_json(text)
            check_wording(raised.value)
        for fine in [str(VALUE_MAX), str(VALUE_MIN), "1e308", "-0", '"\\ud83d\\ude00"']:
            parse_json(fine.encode())

    def test_depth_is_bounded(self) -> None:
        assert json.dumps(parse_json(nested(VALUE_DEPTH_MAX))).count("[") == VALUE_DEPTH_MAX
        for depth in (VALUE_DEPTH_MAX + 1, 900, 5000, 100_000):
            with pytest.raises(RemoteProtocolError, match="64 levels"):
                parse_json(nested(depth))
        with pytest.raises(RemoteProtocolError, match="64 levels"):
            parse_json(b'{"a":' * 65 + b"1" + b"}" * 65)
        parse_json(b'"' + b"[{" * 1000 + b'"')
        parse_json(b"[" + b",".join([b"[{}]"] * 1000) + b"]")

    def test_integers_and_floats_stay_distinct(self) -> None:
        assert [type(parse_json(text)) for text in (b"1", b"1.0", b"1e0", b"true")] == [int, float, float, bool]

    @PROPERTY
    @given(values)
    def test_object_text_combines_canonical_fields(self, value: Value) -> None:
        members = {"b": value, "a": [value], 'é"': None}
        assert object_text({name: canonical(each) for name, each in members.items()}) == canonical(members)

    @PROPERTY
    @given(values)
    def test_depth_counts_arrays_and_objects(self, value: Value) -> None:
        def depth(each: Value) -> int:
            inner = each.values() if isinstance(each, dict) else each if isinstance(each, list) else None
            return 0 if inner is None else 1 + max(map(depth, inner), default=0)

        assert not is_deeper(canonical(value), depth(value))
        assert depth(value) == 0 or is_deeper(canonical(value), depth(value) - 1)
        assert not is_deeper(b'["[[{\\"[", "[[{{"]', 1)
        assert not is_deeper(b'"["', 0)

    def test_unbalanced_brackets_are_too_deep_or_invalid(self) -> None:
        for text in (b"[" * 9, b"]" * 9, b"[]" * 9 + b"[", b"]" * 99 + b"[" * 99, b"[" * 100_000, b"[[]" * 1000):
            with pytest.raises(RemoteProtocolError, match=r"not JSON|more than 5 levels"):
                parse_json(text, 5)


class SizeTests(SynchronousTestCase):
    def test_canonical_json_size_is_bounded(self) -> None:
        assert parse_value(b'"abc"', 5) == "abc"
        assert parse_value(b'"%b"' % (b"\\u00e9" * 100), 202) == "é" * 100
        assert parse_value(b"[\n%b1\r\n]" % (b"\t " * 1000), 3) == [1]
        for text, size in [(b'"abcd"', 5), (b"1e15", 4), (b'"\\u00e9"', 3), (b"1" * 10_000_000, 100)]:
            with pytest.raises(TooLargeError, match=f"limit of {size} bytes"):
                parse_value(text, size)


class StepTests(SynchronousTestCase):
    def outcome(self, parsing: Deferred[Value]) -> object:
        return self.successResultOf(parsing.addCallbacks(canonical, lambda failure: repr(failure.value)))

    def test_parsing_in_steps_gives_the_same_value_or_error(self) -> None:
        valid = b' {"a" : {"b":[1,"}"]},\n"c":1e9} '
        texts = [valid, b"{}", b"}", b'{"a":1,"a":2}', b'{"a":"\\ud800"}', b'{"a":NaN}', b'{"a":1,}', b'{"a":1}}']
        texts += [valid.decode().encode("utf-16"), b'{"a":%b}' % nested(VALUE_DEPTH_MAX)]
        texts.append(canonical(dict.fromkeys("abcdefghijklmnopqrstuvwxyz")))
        texts += [valid[:index] + valid[index + 1 :] for index in range(len(valid))]
        size = len(canonical(parse_json(valid)))
        for text in texts:
            for size_max in (size - 1, size, 1000):
                in_steps = maybeDeferred(parse_value_in_steps, text, size_max, lambda: succeed(None))
                assert self.outcome(in_steps) == self.outcome(maybeDeferred(parse_value, text, size_max)), text
