"""Test what is said of a text that is no JSON."""

from time import process_time

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import NoJsonError
from onevalue.document.syntax_errors import SHOWN_MAX
from onevalue.document.values import VALUE_SIZE_MAX, parse_json

SAID = {
    # Commas
    '{"a": 1,}': "a comma too many before }",
    "[1, 2, ]": "a comma too many before ]",
    "[1,,2]": "a comma too many",
    "[,1]": "a comma too many",
    '{"a": 1 "b": 2}': "a comma is missing here",
    "[1 2]": "a comma is missing here",
    '{"a": 1; "b": 2}': "write a comma in place of ;",
    # Quotes
    "{'a': 1}": 'single quotes: write " in their place',
    "{\"a\": 'b'}": 'single quotes: write " in their place',
    "{“a”: 1}": 'typographic quotes: write " in their place',
    '{"a”: 1, "b": 2}': 'this quote does not end a text: write " in place of ”',
    "{a: 1}": 'a name needs quotes: "a"',
    "a: 1": 'a name needs quotes: "a", and { } stand around all: {"a": 1}',
    '{\\"a\\": 1}': 'a \\ before a quote that is none of a text: write only "',
    "'{\"a\": 1}'": "take out the ' before and after all of it",
    '{"a": "b}': 'the text that begins here has no " at its end',
    '{"a": "he said "hi""}': 'a comma is missing behind this ", or it belongs to the text: then write \\"',
    # What other languages have
    '{"a": 1 // why\n}': "JSON has no comments: take this one out",
    '# why\n{"a": 1}': "JSON has no comments: take this one out",
    '{"a": 1 /* why */}': "JSON has no comments: take this one out",
    '{"a": True}': "True is no JSON: write true",
    '{"a": None}': "None is no JSON: write null",
    '{"a": undefined}': "undefined is no JSON: write null",
    '{"a": yes}': 'yes is no JSON: write true or "yes"',
    '{"a": flase}': 'flase is no JSON: write false or "flase"',
    '{"a" = 1}': "write : in place of =",
    "```json\n{}\n```": "take out the lines with ```",
    "<html>": "this is HTML or XML",
    # Numbers
    '{"a": .5}': ".5 is no JSON: write 0.5",
    '{"a": 5.}': "5. is no JSON: write 5",
    '{"a": +5}': '+5 is no JSON: write 5 or "+5"',
    '{"a": 01}': '01 is no JSON: write 1 or "01"',
    "01": '01 is no JSON: write 1 or "01"',
    '{"a": 1,5}': "1,5 is no JSON: write 1.5",
    '{"a": 1.2.3}': '1.2.3 is no JSON: write "1.2.3"',
    '{"a": 10%}': '10% is no JSON: write 10 or "10%"',
    '{"a": 0x10}': '0x10 is no JSON: write 16 or "0x10"',
    '{"a": 1_000}': "1_000 is no JSON: write 1000",
    # What is missing, or too many
    '{"a": {"b": 1}': "this { is never closed: a } is missing",
    "[1, 2": "this [ is never closed: a ] is missing",
    '{"a": [1, 2}': "write ] in place of }, as a [ is open",
    '{"a": 1}}': "a } too many",
    '{"a": 1}\n{"b": 2}': "here begins a second value, and there can be only one. A list is written as [1, 2]",
    '"a": 1': "a list needs [ ] around it, and names with their values { }",
    '["a": 1]': "names with their values need { } around them, not [ ]",
    '{"a"}': "a : and a value are missing after this name",
    '{"a" 1}': "a : and a value are missing after this name",
    '{"a": }': "a value is missing after the :",
    '{"a":': "this { is never closed: a } is missing",
    "[:1]": "no value of JSON begins like this",
    "": "there is nothing. Write null if you mean that",
    " \n ": "there is nothing. Write null if you mean that",
    # Within texts
    '"C:\\dir"': "a \\ in a text is written as \\\\",
    '{"a": "b,\n"c": 1}': 'a " is missing at the end of this text. A line break in a text is written as \\n',
    '"a\tb"': "a control character in a text is written as \\t",
    '"a\x07b"': "a control character in a text is written as \\u0007",
    '"it\\\'s"': "a ' in a text needs no \\ before it",
    # What is no value of JSON
    '{"a": hello world}': 'hello world is no JSON: write "hello world"',
    '{"a": 10 ms}': "a text needs quotes, or a comma is missing",
    '{"a": 12:30}': "a time or an address is a text: write it in quotes",
    '{"a": (1, 2)}': "a list has [ ] around it, not ( )",
    '{"a": fals}': 'fals is no JSON: write false or "fals"',
    '{"a": 1.000,5}': "1.000,5 is no JSON: write 1000.5",
    # Signs that are too many, or others
    '{"a": 1},': "take out this ,",
    '{"a": 1};\n': "take out this ;",
    '{"a"; 1}': "write : in place of ;",
    '{"a":: 1}': "a : too many",
    "}": "a } too many",
    '{"a"\uff1a1}': "write : in place of \uff1a",
    '{"a": 1\uff0c"b": 2}': "write , in place of \uff0c",
    '\uff5b"a": 1}': "write { in place of \uff5b",
    '{"a": 1}\x1a': "a control character is left here: take it out",
    # What other programs leave
    '<<<<<<< HEAD\n{"a": 1}\n': "a merge conflict is left here: keep one side, and take out its marks",
    '{"a": 1,\n=======\n"a": 2}': "a merge conflict is left here: keep one side, and take out its marks",
    '{"a": $RATE}': "nobody has replaced $RATE. In single quotes, no shell does",
    '{"a": ${RATE}}': "nobody has replaced ${RATE}. In single quotes, no shell does",
    '{"a": {{ rate }}}': "a template is left here: nobody has replaced {{ rate }}",
    '{"a": 1, ...}': "something was left out here",
    "const flags = {}": "only the value belongs here: take out const",
    "---\na: 1\n": "this is YAML, and no JSON",
    "- a\n- b\n": "this is YAML, and no JSON",
    "[flags]\nsale = true\n": "this is TOML or INI, and no JSON",
    "PK\x03\x04": "this is no text, but a file of another program",
    # What Python reads, and others read differently
    '{"a": NaN}': "JSON has no NaN: write null, or a text in quotes",
    '{"a": 1, "a": 2}': 'an object has "a" twice',
}
"""What people write, and what they are told."""

AT = {
    '{\n  "a": 1,\n  "b": 2,\n}': (3, '      "b": 2,\n            ^'),
    '{\r\n  "a": 1\r\n  "b": 2\r\n}': (2, '      "a": 1\n            ^'),
    '{\n  "a": {\n    "b": 1\n  ,\n  "c": 2\n}\n': (2, '      "a": {\n           ^'),
    '{"a": {"x": 1},\n "b": {"x": 2},\n "a": 3}': (3, '     "a": 3}\n     ^'),
    '{"a":\n 1e999}': (2, "     1e999}\n     ^"),
    '{\n"日本": 1,,\n}': (2, '    "日本": 1,,\n              ^'),
    '{"a":\t1,}': (None, '    {"a": 1,}\n           ^'),
    '\ufeff\xa0{"a": 1,}\n': (None, '     {"a": 1,}\n            ^'),
}
"""Where they are told that it is: the line, if there are several, and a mark below the place."""


def refusal(text: str) -> NoJsonError:
    """Return the error for a text."""
    with pytest.raises(NoJsonError) as raised:
        parse_json(text.encode())
    return raised.value


class MistakeTests(SynchronousTestCase):
    """Texts that people take for JSON."""

    def test_the_mistake_is_named(self) -> None:
        assert {text: refusal(text).what for text in SAID} == SAID

    def test_the_position_is_marked(self) -> None:
        assert {text: ((said := refusal(text)).line, said.excerpt) for text in AT} == AT

    def test_a_long_line_is_excerpted_around_the_error(self) -> None:
        said = refusal("[" + "1, " * 1000 + "x, " + "2, " * 1000 + "3]")
        line, mark = said.excerpt.split("\n")
        assert (line[len(mark) - 1], len(line)) == ("x", SHOWN_MAX + 4)

    def test_the_message_names_the_file(self) -> None:
        assert refusal("[1,\n2,]").in_file("a.json") == "a.json, line 2: a comma too many before ]\n    2,]\n     ^"
        assert refusal("[1,]").in_file("a.json").startswith("a.json: a comma")
        assert str(refusal("[1,\n2,]")) == "not JSON: line 2: a comma too many before ]"

    def test_the_message_escapes_control_characters(self) -> None:
        """A stranger may have written the file."""
        for text in ("\x1b[2J", "a\x1b[2J", '{"a": \x9b2J\u202e}', '"a\x1b[2J"', "{a\x1b: 1}", "{{\x1b[2J}}"):
            assert refusal(text).in_file("a").replace("\n", "").isprintable()

    def test_unicode_whitespace_is_tolerated_and_kept_in_strings(self) -> None:
        assert parse_json('\xa0{\u2003"a b":\u200b "x\xa0y"}\u2028'.encode()) == {"a b": "x\xa0y"}

    def test_the_mistake_is_found_quickly_in_any_text(self) -> None:
        """A node says it to whoever sends such a text."""
        size = VALUE_SIZE_MAX
        for text in (
            '"' + '\\"' * (size // 2),
            "{" + "1" * size + ":",
            "[" + "{}," * (size // 3),
            "[" + "[]\n," * (size // 4) + "x",
            "[" + "\xa0" * (size // 2) + "x",
            "{" + "1," * (size // 2),
        ):
            start = process_time()
            refusal(text)
            assert process_time() - start < 2, text[:10]  # it takes 0.2 s; a slip in a pattern, 20 s
