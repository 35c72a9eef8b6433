"""Error messages for invalid JSON."""

from time import process_time

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import NoJsonError
from onevalue.document.excerpts import SHOWN_MAX
from onevalue.document.values import VALUE_SIZE_MAX, parse_json
from tests.support.garbage import freeze_heap
from tests.support.golden import check_wording

INVALID = [
    '{"a": 1,}',
    "[1, 2, ]",
    "[1,,2]",
    '{"a": 1 "b": 2}',
    '{"a" 1}',
    '{"a": }',
    '{"a": 1}}',
    '{"a": [1, 2}',
    '{"a": {"b": 1}',
    " \n ",
    "{a: 1}",
    "{'a': 1}",
    '{"a": "b}',
    '{"a": "b,\n"c": 1}',
    '"C:\\dir"',
    '{"a": True}',
    '{"a": None}',
    '{"a": yes}',
    '{"a": .5}',
    "a: 1\nb: 2\n",
    '{"a": NaN}',
    '{"a": 1, "a": 2}',
]
"""Typical mistakes."""

AT = {
    '{\n  "a": 1,\n  "b": 2,\n}': (3, '      "b": 2,\n            ^'),
    '{\r\n  "a": 1\r\n  "b": 2\r\n}': (2, '      "a": 1\n            ^'),
    '{\n  "a": {\n    "b": 1\n  ,\n  "c": 2\n}\n': (6, "    }\n     ^"),
    '{"a": {"x": 1},\n "b": {"x": 2},\n "a": 3}': (3, '     "a": 3}\n     ^'),
    '{"a":\n 1e999}': (2, "     1e999}\n     ^"),
    '{\n"日本": 1,,\n}': (2, '    "日本": 1,,\n              ^'),
    '{"a":\t1,}': (None, '    {"a": 1,}\n           ^'),
    '\ufeff\xa0{"a": 1,}\n': (None, '     {"a": 1,}\n            ^'),
}
"""The reported position: the line number, if there are several lines, and a caret below the error."""


def refusal(text: str) -> NoJsonError:
    with pytest.raises(NoJsonError) as raised:
        parse_json(text.encode())
    return raised.value


class DiagnosisTests(SynchronousTestCase):
    def test_the_mistake_is_named(self) -> None:
        check_wording("\n".join(f"{text!r}: {refusal(text).what}" for text in INVALID))

    def test_the_position_is_marked(self) -> None:
        assert {text: ((error := refusal(text)).line, error.excerpt) for text in AT} == AT

    def test_a_long_line_is_excerpted_around_the_error(self) -> None:
        error = refusal("[" + "1, " * 1000 + "x, " + "2, " * 1000 + "3]")
        line, mark = error.excerpt.split("\n")
        assert (line[len(mark) - 1], len(line)) == ("x", SHOWN_MAX + 4)

    def test_the_message_names_the_file(self) -> None:
        check_wording(refusal("[1,\n2,]").in_file("a.json"))
        check_wording(refusal("[1,]").in_file("a.json"))
        check_wording(refusal("[1,\n2,]"))

    def test_the_message_escapes_control_characters(self) -> None:
        """The file may be untrusted."""
        for text in ("\x1b[2J", "a\x1b[2J", '{"a": \x9b2J\u202e}', '"a\x1b[2J"', "{a\x1b: 1}", "{{\x1b[2J}}"):
            assert refusal(text).in_file("a").replace("\n", "").isprintable()

    def test_unicode_whitespace_is_tolerated_and_kept_in_strings(self) -> None:
        assert parse_json('\xa0{\u2003"a b":\u200b "x\xa0y"}\u2028'.encode()) == {"a b": "x\xa0y"}

    @pytest.mark.slow
    def test_the_mistake_is_found_quickly_in_any_text(self) -> None:
        """Any client can make a node compute this message."""
        size = VALUE_SIZE_MAX
        for text in (
            '"' + '\\"' * (size // 2),
            "{" + "1" * size + ":",
            "[" + "{}," * (size // 3),
            "[" + "[]\n," * (size // 4) + "x",
            "[" + "\xa0" * (size // 2) + "x",
            "{" + "1," * (size // 2),
        ):
            freeze_heap()
            start = process_time()
            refusal(text)
            assert process_time() - start < 2, text[:10]  # it takes 0.2 s; a bad pattern, 20 s
