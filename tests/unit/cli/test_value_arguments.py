"""Test what `onevalue set` makes of what people type: the right value, or a message with the line to type instead."""

import re
import shlex
from pathlib import Path
from tempfile import TemporaryDirectory

from onevalue.cli.subcommand import json_text
from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.store.state import State
from tests.support.command_in_memory import CommandTestCase
from tests.support.web_node import WebNode

BEFORE: dict[str, Value] = {
    "checkout": True,
    "checkout.v2": True,
    "release": "1.9",
    "percent": 10.5,
    "ratio": {"a": 1},
    "deep": {"a.b": {"c": 1}},
    "hosts": [1, 2],
}

REFUSED = """
.checkout=False
    .checkout=False is no JSON: write .checkout=false
.checkout=off
    .checkout=off is no JSON: write .checkout=false or '.checkout="off"'
.checkout=None
    .checkout=None is no JSON: write .checkout=false to turn it off, or .checkout=null to remove this part
.checkout=NULL
    .checkout=NULL is no JSON: write .checkout=false to turn it off, or .checkout=null to remove this part
.checkout=nul
    .checkout=nul is no JSON: write .checkout=false to turn it off, or .checkout=null to remove this part
.checkout None
    a part and its value are one argument, as in .percent=25
.checkout=ture
    .checkout=ture is no JSON: write .checkout=true or '.checkout="ture"'
False
    False is no JSON: write false
nil
    nil is no JSON: write null
.percent=1,5
    .percent=1,5 is no JSON: write .percent=1.5
.percent=1,500
    .percent=1,500 is no JSON: write .percent=1500 or .percent=1.5
.percent=.5
    .percent=.5 is no JSON: write .percent=0.5
.percent=05
    .percent=05 is no JSON: write .percent=5 or '.percent="05"'
.percent=10%
    .percent=10% is no JSON: write .percent=10 or '.percent="10%"'
.percent=\u22125
    '.percent=\u22125' is no JSON: write .percent=-5
.percent=123456789012345678901
    .percent=123456789012345678901: an integer must be from -9223372036854775808 to 9223372036854775807; write
    it as a text: '.percent="123456789012345678901"'
.percent=1e400
    .percent=1e400: a number is too large for 64 bits of floating point; write it as a text:
    '.percent="1e400"'
.5
    .5 is no JSON: write 0.5
.release=1.10
    1.10 would be written as 1.1. For the text: onevalue set '.release="1.10"', for the number: onevalue set
    .release=1.1
.new=1.10
    1.10 would be written as 1.1. For the text: onevalue set '.new="1.10"', for the number: onevalue set
    .new=1.1
1.10
    1.10 would be written as 1.1. For the text: onevalue set '"1.10"', for the number: onevalue set 1.1
.release=v1.3
    .release=v1.3 is no JSON: write '.release="v1.3"'
'.release=1.3 beta'
    '.release=1.3 beta' is no JSON: write '.release="1.3 beta"'
v1.3
    v1.3 is no JSON: write '"v1.3"' or --string v1.3
.release=
    .release= has no value. Write .release=null to remove this part, or '.release=""' for an empty text
''
    '' has no value. Write null for nothing, or '""' for an empty text
.checkout.v2=false
    .checkout.v2 is not there, but ."checkout.v2" is. To change that: onevalue set '."checkout.v2"=false'
.deep.a.b.c=2
    .deep.a.b.c is not there, but .deep."a.b".c is. To change that: onevalue set '.deep."a.b".c=2'
/ratio/a=2
    ./ratio/a is not there, but .ratio.a is. To change that: onevalue set .ratio.a=2
'$.ratio.a=2'
    .$.ratio.a is not there, but .ratio.a is. To change that: onevalue set .ratio.a=2
.ratio[a]=2
    '.ratio[a]=2' changes no part of the value. Write it with dots: .ratio.a=2
.percent:=2
    a part is set with = alone: onevalue set .percent=2
.percent+=2
    a part is set with = alone: onevalue set .percent=12.5
.hosts+=4
    a part is set with = alone: onevalue set '.hosts=[1, 2, 4]'
.percent-=0.5
    a part is set with = alone: onevalue set .percent=10.0
'.new=$N'
    '.new=$N' has $N, which no shell replaces in single quotes. If you mean this text, write '.new="$N"'
.new=@ann
    ann cannot be read: No such file or directory. If this is a text, write '.new="@ann"'
@
    @ stands before the name of a file. If this is a text, write '"@"'
.fresh:=2
    a part is set with = alone: onevalue set .fresh=2
.percent==2
    one = is enough: .percent=2
.percent:2
    '.percent:2' changes no part of the value. Write it with =: .percent=2
'.new flag=true'
    '.new flag=true' changes no part of the value. A name with a blank needs quotes: '."new flag"=true'
.percent=2,
    .percent=2, is no JSON: write .percent=2
.release=v1.3,
    .release=v1.3, is no JSON: write '.release="v1.3"'
.percent 2
    a part and its value are one argument: onevalue set .percent=2
.percent = 2
    a part and its value are one argument: onevalue set .percent=2
.notice=Maintenance at 10
    a part and its value are one argument: onevalue set '.notice="Maintenance at 10"'
.checkout off .notice=Back at "10" .percent 5
    a part and its value are one argument: onevalue set .checkout=false '.notice="Back at 10"' .percent=5
.ratio={"a": 1, "b": [2, 3]}
    a part and its value are one argument: onevalue set '.ratio={"a": 1, "b": [2, 3]}'
.percent=6,.checkout=true
    blanks separate parts: onevalue set .percent=6 .checkout=true
'.percent=6; .release=v2'
    blanks separate parts: onevalue set .percent=6 '.release="v2"'
5 .percent=6
    5 is no part, and parts are set alone, as .percent=25
Maintenance at 10
    a value is one argument, in single quotes: onevalue set '"Maintenance at 10"'. Parts are set as .percent=25
    .color=null
{"a": 1, "b": true}
    a value is one argument, in single quotes: onevalue set '{"a": 1, "b": true}'. Parts are set as .percent=25
    .color=null
percent 2
    to set a part, write .percent=2. A text is written with --string
percent: 2
    to set a part, write .percent=2. A text is written with --string
checkout: False
    to set a part, write .checkout=false. A text is written with --string
~/flags.json
    '~/flags.json' is no JSON. To write what is in this file: '@~/flags.json'
.ratio=~/flags.json
    '.ratio=~/flags.json' is no JSON. To write what is in this file: '.ratio=@~/flags.json'
"""
"""What people type, and below it the message. Nothing is written."""

WRITTEN: dict[str, tuple[Value, str]] = {
    ".percent=25": ({**BEFORE, "percent": 25}, ""),
    "'.percent = 25'": ({**BEFORE, "percent": 25}, ""),
    "percent=25": ({**BEFORE, "percent": 25}, ""),
    ".percent=1.10": (
        {**BEFORE, "percent": 1.1},
        "and .percent is the number 1.1. If 1.10 is a version: onevalue set '.percent=\"1.10\"'",
    ),
    ".release=2.0": (
        {**BEFORE, "release": 2.0},
        'and .release was the text "1.9" and is a number now. For a text: onevalue set \'.release="2.0"\'',
    ),
    ".release=@~/number.json": (
        {**BEFORE, "release": 2.5},
        'and .release was the text "1.9" and is a number now. For a text: onevalue set \'.release="2.5"\'',
    ),
    ".ratio=5": (
        {**BEFORE, "ratio": 5},
        "and .ratio was an object, and all that was in it is gone. To bring it back: onevalue undo",
    ),
    ".checkout=0": (
        {**BEFORE, "checkout": 0},
        "and .checkout was true and is a number now. For a switch: onevalue set .checkout=false",
    ),
    '\'.ratio={"a": {"b": null, "c": 1}}\'': (
        {**BEFORE, "ratio": {"a": {"c": 1}}},
        "and .ratio.a.b is not there, as null removes a part",
    ),
    ".percent=1.0": ({**BEFORE, "percent": 1.0}, ""),
    ".percent=1e3": ({**BEFORE, "percent": 1000.0}, ""),
    "'.checkout=\"off\"'": (
        {**BEFORE, "checkout": "off"},
        "and .checkout was true and is a text now, which counts as true. For a switch: onevalue set .checkout=false",
    ),
    ".new=true": ({**BEFORE, "new": True}, "and .new is new"),
    ".chekcout=false": (
        {**BEFORE, "chekcout": False},
        "and .chekcout is new. If you mean .checkout: onevalue set .checkout=false .chekcout=null",
    ),
    ".ratio.A=2": (
        {**BEFORE, "ratio": {"a": 1, "A": 2}},
        "and .ratio.A is new. If you mean .ratio.a: onevalue set .ratio.a=2 .ratio.A=null",
    ),
    "'.\"checkout.v2\"=false'": ({**BEFORE, "checkout.v2": False}, ""),
    "@~/flags.json": ({"notice": "Café"}, ""),
    "@~/notepad.json": ({"notice": "Café"}, ""),
    "@~/powershell.json": ({"notice": "Café"}, ""),
    ".ratio=@~/flags.json": ({**BEFORE, "ratio": {"notice": "Café"}}, ""),
}
"""What people type, the value that it makes, and what standard error says."""


MEANT: dict[Value, str] = {
    True: "True TRUE ture tru yes Yes on ON enabled enable y t",
    False: "False FALSE flase fals no No off OFF disabled disable n f",
    0.5: ".5 0,5 +.5 00.5 0.5, .50",
    1000: "1_000 1,000 +1000 1000% 01000 1000; 0x3e8 \uff11\uff10\uff10\uff10",
    -2: "\u22122 \u20132 -02 -2. -2,",
    1234.5: "1,234.5 1.234,5 1_234.5 1234,5",
}
"""What people type for a value that JSON spells otherwise. The first line that is advised writes it."""

TEXTS = """
v1.3 1.3.0 1.3-rc1 v2+build.7 2026-01-01 12:30 127.0.0.1 10.0.0.0/8 a1b2c3d 00e1 0012 +4912345 10k 5min 1/2 0.1+0.2
blue Blue h\u00e9llo \u65e5\u672c \U0001f6a7 it's a=b a,b a;b (x) ? - -- -x * <b> \u00abv1\u00bb http://a/b?c=d&e=f
a@b.example #42 C:\\dir $HOME ${HOME} 50\u20ac 5\u00b2 enabled? not !true --5 ~25 99999999999999999999 1e999
"""
"""Texts without quotes. The last line that is advised writes them, letter by letter."""


class TypedTests(CommandTestCase):
    """`onevalue set` in a pipe, in a folder with files."""

    def setUp(self) -> None:
        super().setUp()
        folder = TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.environ["HOME"] = folder.name
        for name, encoding in (("flags", "utf-8"), ("notepad", "utf-8-sig"), ("powershell", "utf-16")):
            Path(folder.name, f"{name}.json").write_text('{"notice": "Café"}\r\n', encoding)

        Path(folder.name, "number.json").write_text("2.5\n")

    def set_(self, words: str) -> tuple[int, str]:
        """Have a node with the value BEFORE, and run `onevalue set`. Return status and standard error."""
        self.node = WebNode(state=State(Generation(4), BEFORE))
        self.node.membership.contact_s = 0.1
        status, _, err = self.run_("set", *shlex.split(words))
        return status, err

    def test_invalid_input_writes_nothing_and_gets_a_suggestion(self) -> None:
        for entry in re.split(r"\n(?=\S)", REFUSED.strip()):
            words, *lines = entry.split("\n")
            told = " ".join(map(str.strip, lines))
            status, err = self.set_(words)
            assert (status in {1, 2}, err) == (True, f"onevalue: {told}\n"), words
            assert self.node.store.current.value == BEFORE

    def advice(self, word: str) -> list[str]:
        """Return the arguments that a message advises for `.new=WORD`."""
        status, err = self.set_(shlex.quote(f".new={word}"))
        assert (status, self.node.store.current.value) == (2, BEFORE), word
        return [each for each in shlex.split(err) if each.startswith(".new=")][1:]

    def test_the_first_suggestion_writes_the_likely_value(self) -> None:
        for meant, words in MEANT.items():
            for word in words.split():
                assert self.set_(shlex.quote(self.advice(word)[0]))[0] == 0
                assert json_text(self.node.store.current.value["new"]) == json_text(meant), word

    def test_the_last_suggestion_writes_the_string(self) -> None:
        for word in TEXTS.split():
            assert self.set_(shlex.quote(self.advice(word)[-1]))[0] == 0, word
            assert self.node.store.current.value["new"] == word

    def test_a_short_object_gets_a_corrected_version(self) -> None:
        """What stands in a text stays. Show nothing if there are two ways."""
        for typed, meant in [
            ("{a:[1,2],b:{c:.5}}", '{"a":[1,2],"b":{"c":0.5}}'),
            ("{'a': True, 'b': None,}", '{"a": true, "b": null}'),
            ('{“a”: "x, True, ]"}', '{"a": "x, True, ]"}'),
            ("{a: off}", None),
            ('{"a": 1', None),
            ('{"a": 1 "b": 2}', None),
        ]:
            status, err = self.set_(shlex.quote(typed))
            told = "" if meant is None else f"If you mean this, write {shlex.quote(meant)}\n"
            assert (status, err.partition("^\n")[2]) == (2, told), typed

    def test_suspicious_input_is_written_with_a_warning(self) -> None:
        for words, (value, told) in WRITTEN.items():
            status, err = self.set_(words)
            assert (status, err) == (0, f"onevalue: written, {told}\n" if told else ""), words
            assert self.node.store.current.value == value, words

    def test_a_version_without_quotes_in_an_object_is_written_and_named(self) -> None:
        """It may be a number all the same, and scripts write such ones each day."""
        self.node.membership.contact_s = 0.1
        Path(self.environ["HOME"], "v.json").write_text('{\n  "price": 2.5,\n  "release": 1.10\n}')
        told = "line 3: 1.10 is the number 1.1. A version needs quotes\n"
        assert self.at_terminal("set", "@~/v.json")[2] == f"onevalue: ~/v.json, {told}"
        assert self.run_("set", "@~/v.json")[2] == f"onevalue: ~/v.json, {told}"
        for words in ('{"release": 1.10}', '.new={"release": 1.10}'):
            assert "line 1: 1.10 is the number 1.1" in self.run_("set", words)[2]

    def test_a_terminal_warns_only_about_misspelt_new_keys(self) -> None:
        """It shows all that has changed. The line that is advised mends the write."""
        self.node = WebNode(state=State(Generation(4), BEFORE))
        self.node.membership.contact_s = 0.1
        assert self.at_terminal("set", ".new=1")[2] == ""
        advice = self.at_terminal("set", ".percnt=2")[2].partition("If you mean .percent: onevalue ")[2]
        assert self.run_(*shlex.split(advice))[2] == ""
        assert self.node.store.current.value == {**BEFORE, "new": 1, "percent": 2}

    def test_a_missing_value_is_explained(self) -> None:
        self.asked.clear()
        assert "there is no value. Write JSON behind `set`" in self.usage("set")
