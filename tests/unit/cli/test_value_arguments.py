"""Test what `onevalue set` makes of what people type: the right value, or a message with the line to type instead."""

import shlex
from pathlib import Path
from tempfile import TemporaryDirectory

from onevalue.cli.subcommand import json_text
from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.store.state import State
from tests.support.command_in_memory import CommandTestCase
from tests.support.golden import check_wording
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
.checkout=off
.checkout=None
.checkout=NULL
.checkout=nul
.checkout None
.checkout=ture
False
nil
.percent=1,5
.percent=1,500
.percent=.5
.percent=05
.percent=10%
.percent=\u22125
.percent=123456789012345678901
.percent=1e400
.5
.release=1.10
.new=1.10
1.10
.release=v1.3
'.release=1.3 beta'
v1.3
.release=
''
.checkout.v2=false
.deep.a.b.c=2
/ratio/a=2
'$.ratio.a=2'
.ratio[a]=2
.percent:=2
.percent+=2
.hosts+=4
.percent-=0.5
'.new=$N'
.new=@ann
@
.fresh:=2
.percent==2
.percent:2
'.new flag=true'
.percent=2,
.release=v1.3,
.percent 2
.percent = 2
.notice=Maintenance at 10
.checkout off .notice=Back at "10" .percent 5
.ratio={"a": 1, "b": [2, 3]}
.percent=6,.checkout=true
'.percent=6; .release=v2'
5 .percent=6
Maintenance at 10
{"a": 1, "b": true}
percent 2
percent: 2
checkout: False
~/flags.json
.ratio=~/flags.json
"""
"""Arguments that are rejected, one command per line."""

WRITTEN: dict[str, tuple[Value, bool]] = {
    ".percent=25": ({**BEFORE, "percent": 25}, False),
    "'.percent = 25'": ({**BEFORE, "percent": 25}, False),
    "percent=25": ({**BEFORE, "percent": 25}, False),
    ".percent=1.10": ({**BEFORE, "percent": 1.1}, True),
    ".release=2.0": ({**BEFORE, "release": 2.0}, True),
    ".release=@~/number.json": ({**BEFORE, "release": 2.5}, True),
    ".ratio=5": ({**BEFORE, "ratio": 5}, True),
    ".checkout=0": ({**BEFORE, "checkout": 0}, True),
    '\'.ratio={"a": {"b": null, "c": 1}}\'': ({**BEFORE, "ratio": {"a": {"c": 1}}}, True),
    ".percent=1.0": ({**BEFORE, "percent": 1.0}, False),
    ".percent=1e3": ({**BEFORE, "percent": 1000.0}, False),
    "'.checkout=\"off\"'": ({**BEFORE, "checkout": "off"}, True),
    ".new=true": ({**BEFORE, "new": True}, True),
    ".chekcout=false": ({**BEFORE, "chekcout": False}, True),
    ".ratio.A=2": ({**BEFORE, "ratio": {"a": 1, "A": 2}}, True),
    "'.\"checkout.v2\"=false'": ({**BEFORE, "checkout.v2": False}, False),
    "@~/flags.json": ({"notice": "Café"}, False),
    "@~/notepad.json": ({"notice": "Café"}, False),
    "@~/powershell.json": ({"notice": "Café"}, False),
    ".ratio=@~/flags.json": ({**BEFORE, "ratio": {"notice": "Café"}}, False),
}
"""Arguments, the resulting value, and whether there is a warning."""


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
        for words in REFUSED.strip().split("\n"):
            status, err = self.set_(words)
            assert status in {1, 2}, words
            check_wording(f"{words}\n{err}")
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
            told = "" if meant is None else f"Did you mean {shlex.quote(meant)}\n"
            assert (status, err.partition("^\n")[2]) == (2, told), typed

    def test_suspicious_input_is_written_with_a_warning(self) -> None:
        for words, (value, warns) in WRITTEN.items():
            status, err = self.set_(words)
            assert (status, bool(err)) == (0, warns), words
            if warns:
                check_wording(err)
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
        """It shows all that has changed. The suggested command corrects the write."""
        self.node = WebNode(state=State(Generation(4), BEFORE))
        self.node.membership.contact_s = 0.1
        assert self.at_terminal("set", ".new=1")[2] == ""
        advice = self.at_terminal("set", ".percnt=2")[2].partition("If you meant .percent: onevalue ")[2]
        assert self.run_(*shlex.split(advice))[2] == ""
        assert self.node.store.current.value == {**BEFORE, "new": 1, "percent": 2}

    def test_a_missing_value_is_explained(self) -> None:
        self.asked.clear()
        check_wording(self.usage("set"))
