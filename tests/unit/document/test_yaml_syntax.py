"""Tabs in YAML, the limit of a file's keys and values, and the agreement of the two parsers."""

import sys
from random import Random
from unittest.mock import patch

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import NoJsonError
from onevalue.document.formats import from_yaml
from onevalue.document.formats.from_yaml import LIBYAML_LENGTH_MIN, parse_yaml
from onevalue.document.formats.literals import Ambiguous
from tests.support.seeds import seeds


class LimitTests(SynchronousTestCase):
    def setUp(self):
        self.patch(from_yaml, "NODES_MAX", 100)

    def test_a_file_with_too_many_items_is_refused(self):
        with pytest.raises(NoJsonError, match="more than 100 keys"):
            parse_yaml("- a\n" * 100)

    def test_a_file_at_the_limit_of_items_is_read(self):
        assert parse_yaml("- a\t# b\n" * 99) == ["a"] * 99


class TabTests(SynchronousTestCase):
    def test_a_line_without_content_may_have_tabs(self):
        for line in ("\t", " \t ", "\t# note", "  \t# note"):
            text = f"\n{line}\n".join(["", "a:", "  b: x", "  c: [1,", "   2]", "d:", "- 'e'", ""])
            assert parse_yaml(text + line) == {"a": {"b": "x", "c": [1, 2]}, "d": ["e"]}

    def test_a_block_scalar_keeps_them(self):
        assert parse_yaml("a: |\n  \t# x\n  \t\n  y\n\t\nb: 1") == {"a": "\t# x\n\t\ny\n", "b": 1}

    def test_a_tab_never_cuts_a_block_scalar_short(self):
        for rest in ("\t# Title", "\t\n  # Title", "\t\n  y"):
            with pytest.raises(NoJsonError, match="not tabs"):
                parse_yaml(f"a: |\n  x\n{rest}\n")


FLAGS = """\
# Is it on? Ask <ann@shop.example> & bob.
defaults: &defaults {owner: "café", enabled: true}
nav:
  <<: *defaults
  description: >
    The new navigation,
    for 10% of users.
  enabled_for: {percent: 0.10, users: ['007', ann]}
  modes:
  - off
"""
PADDING = "# note\n" * LIBYAML_LENGTH_MIN

DIFFERENT_IN_LIBYAML = (
    "a: &x:y 1",
    "a: |#note\n  b",
    "a: |\n  \n #b\nc: 1",
    "|\n#b",
    'a: ["b":1]',
    "a: b\u2028 c",
    "a: b\x85 c",
    "a: !b c",
    "a: [b?c]",
    'a: "\\ud83d\\ude00"',
)
PIECES = (
    *" \n:-?,[]{}#'\"\\|>!%@`",
    *("a", "off", "0.10", "é", "😀", "\n  ", "\r\n", ": ", "- ", "&x", "*x", "---", "...", "<<", "\t", "\xa0"),
)
SURROUNDINGS = ("%s", "a: %s\nb: off", "a: [%s]", "a: &x 1\nb: {%s}", "a:\n  - %s", "a: |\n  %s", 'a: "%s"')


def with_positions(value: object) -> object:
    if isinstance(value, dict):
        return [(name, with_positions(item)) for name, item in value.items()]
    if isinstance(value, list):
        return tuple(map(with_positions, value))
    return (str(value), value.at) if isinstance(value, Ambiguous) else repr(value)


def outcome_of(text: str, *, may_use_libyaml: bool) -> object:
    with patch.object(from_yaml, "LIBYAML_LENGTH_MIN", 0 if may_use_libyaml else sys.maxsize):
        try:
            return with_positions(parse_yaml(text))
        except NoJsonError as error:
            return error.in_file("flags.yaml")


class LibyamlTests(SynchronousTestCase):
    def assert_parsers_agree(self, text: str) -> None:
        assert outcome_of(text, may_use_libyaml=True) == outcome_of(text, may_use_libyaml=False), repr(text)

    def test_a_large_file_of_flags_needs_no_slow_parser(self) -> None:
        expected = outcome_of(FLAGS, may_use_libyaml=False)
        with patch.object(from_yaml, "events_of", side_effect=AssertionError("too slow")):
            assert with_positions(parse_yaml(FLAGS + PADDING)) == expected

    def test_a_client_without_pyyaml_reads_it_too(self) -> None:
        with patch.dict(sys.modules, yaml=None):
            assert parse_yaml("a: 1\n" + PADDING) == {"a": 1}

    def test_what_differs_in_libyaml_keeps_its_meaning(self) -> None:
        for text in DIFFERENT_IN_LIBYAML:
            self.assert_parsers_agree(text)

    @pytest.mark.slow
    @pytest.mark.seeded
    def test_random_files_have_the_same_value_or_error(self) -> None:
        for seed in seeds(5000):
            rng = Random(seed)
            self.assert_parsers_agree(rng.choice(SURROUNDINGS) % "".join(rng.choices(PIECES, k=rng.randint(1, 8))))
