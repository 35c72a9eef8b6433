"""Which library parses a YAML file makes no difference to its value, its warnings or its error."""

import random

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import NoJsonError
from onevalue.document.formats import from_yaml
from onevalue.document.formats.from_yaml import parse_with_libyaml, parse_with_reference, parse_yaml
from onevalue.document.formats.literals import Ambiguous

USUAL = (
    "a:\n  b: true  # why?\n  c: [x, 'y z', 1]\n",
    "d: {e: 0.10, f: off}\n",
    "g:\n- h: 1\n  i: é😀\n- - no\n",
    "j: &k {l: 1}\nm:\n  <<: *k\n",
    "o: |\n  one\n\n   two\n",
    "p: >-\n  one\n  two\n",
    'q: "a\\n b\n  c"\n',
    "r: Is R&D at http://x/?a=1&b=2:3\n  ready?\n",
    "s: [\n  a@b.c,\n  {t: u},\n]\n",
)
PIECES = (
    *" \n\t:,-?#&*!|>'\"%@`[]{}\\.+=~01a\r\x85\xa0\u2028\ufeff\x7f",
    *(
        ": ",
        "- ",
        "? ",
        "\n  ",
        " \n",
        "\r\n",
        "---",
        "\n...\n",
        "--- ",
        "&k",
        "*k",
        "\\/",
        "\\ud83d",
        "%YAML 1.2\n---\n",
    ),
)
WORDS = ("a", "b", " ", ":", "\n", "''") * 4
FRAMES = ("%s", "a: %s\n", "[%s]", "{%s}", "{a%s}", 'a: "%s"', "a: |\n %s\n", "- >%s\n  b\n", "- &k a\n- %s", "%s: b")


def generated_file(seed):
    rng = random.Random(seed)
    if seed % 2:
        return rng.choice(FRAMES) % "".join(rng.choices(PIECES + WORDS, k=rng.randrange(1, 6)))
    text = "".join(rng.sample(USUAL, rng.randrange(3)))
    for _ in range(rng.randrange(1, 6)):
        at = rng.randrange(len(text) + 1)
        text = text[:at] + rng.choice(PIECES) + text[at + rng.choice((0, 0, 1, 3)) :]
    return text


def spelled_out(value):
    if isinstance(value, dict):
        return {name: spelled_out(item) for name, item in value.items()}
    if isinstance(value, list):
        return [*map(spelled_out, value)]
    if isinstance(value, Ambiguous):
        return value.at, value.advice
    return repr(value)


def outcome(parse, text):
    try:
        return spelled_out(parse(text))
    except NoJsonError as error:
        return error.in_file("file")


class ParserTests(SynchronousTestCase):
    def test_libyaml_reads_a_usual_file(self):
        text = "".join(("---\n", *USUAL))
        assert parse_with_libyaml(text) == parse_with_reference(text)

    def test_the_reference_decides_where_the_libraries_disagree(self):
        for text in ("a: |#", "a: 3\n \t", "-\n...\n...", ">\n#", "['':]", "- &k:a b", "a: |\n \r  "):
            assert outcome(parse_yaml, text) == outcome(parse_with_reference, text), text

    @pytest.mark.slow
    def test_generated_files_have_the_same_value_or_error(self):
        for text in map(generated_file, range(400)):
            assert outcome(parse_yaml, text) == outcome(parse_with_reference, text), text

    def test_a_file_with_too_many_items_does_not_reach_the_slow_parser(self):
        self.patch(from_yaml, "NODES_MAX", 100)
        self.patch(from_yaml, "parse_with_reference", self.fail)
        for line in ("- a\n", "- a\t# b\n"):
            assert "more than 100 keys" in outcome(parse_yaml, line * 100)
            assert outcome(parse_yaml, line * 100) == outcome(parse_with_reference, line * 100)

    def test_a_file_at_the_limit_of_items_is_read(self):
        self.patch(from_yaml, "NODES_MAX", 100)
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
            assert "not tabs" in outcome(parse_yaml, f"a: |\n  x\n{rest}\n")
