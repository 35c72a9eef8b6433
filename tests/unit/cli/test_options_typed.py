"""Test the values of options as people type them: what is meant is taken, and all else refused in words."""

from argparse import ArgumentTypeError
from collections.abc import Callable

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli.subcommand import acks, key_path, seconds, tag, within
from onevalue.client.nodes import split, url_of
from onevalue.common.types import Generation
from onevalue.store.state import State
from tests.support.command_in_memory import CommandTestCase
from tests.support.web_node import WebNode

TAG = "12-0123456789abcdef"
NODES = ["http://n1:8080", "http://n2:8080"]

TAKEN: dict[Callable[[str], object], dict[str, object]] = {
    seconds: {
        "10": 10,
        "10s": 10,
        "0.5": 0.5,
        "5 seconds": 5,
        "5sec": 5,
        " 5 ": 5,
        "100ms": 0.1,
        "2m": 120,
        "2min": 120,
        "1 minute": 60,
        "1.5h": 5400,
        "2 hours": 7200,
        "1d": 86400,
        "2 days": 172800,
    },
    tag: dict.fromkeys((TAG, f'"{TAG}"', f'W/"{TAG}"', TAG.upper(), f" {TAG}\n"), TAG),
    acks: {"all": "all", "All": "all", "MAJORITY": "majority", "3": "3", "03": "3"},
    key_path: {
        **dict.fromkeys((".a.b", "a.b", '."a".b', '.a."b"'), ("a", "b")),
        "": (),
        ".": (),
        '."a.b"': ("a.b",),
        "a.0": ("a", "0"),
    },
    lambda text: [url_of(node) for node in split(text)]: {
        "n1,n2": NODES,
        "n1;n2": NODES,
        "n1 n2": NODES,
        "'n1, n2'": NODES,
        '"n1","n2"': NODES,
        "n1,,n2,": NODES,
        "n1:8080/,http://n2:8080/v1/value": NODES,
        "[::1]:81,::1": ["http://[::1]:81", "http://[::1]:8080"],
    },
}
"""For each type: what people type, and the value that it has."""

REFUSED: dict[Callable[[str], object], dict[str, tuple[str, ...]]] = {
    seconds: {
        "is no time. Write it as 30s, 2m or 1h": ("ten", "1,5", "", "s", "1h30m", "5 parsecs", "1:30"),
        "more than 0 seconds": ("0", "-1", "inf", "nan", "0s"),
    },
    tag: {"is no tag. `onevalue history` lists them": ("", "latest", "12", "12-", "HEAD~1", "-1", f"#{TAG}", "12-xyz")},
    acks: {"all or majority, or an integer from 1 to 10000": ("", "most", "0", "-1", "1.5", "10001", "half", "\u0662")},
    within(int, 1, 9): {"is no whole number": ("", "all", "5.5", "1k", TAG), "from 1 to 9": ("0", "10", "-1")},
    key_path: {
        "write it with dots: .list.0": (".list[0]", "list[0]", ".list['0']", '.["list"][0]'),
        "is no path. Write it as .flags.checkout": ("a b", ".a..b", ".a.", "..", ".a=1", '."a'),
    },
}
"""For each type: the words of the refusal, and what is refused so."""

PARTS = {
    ".percnt": ".percent",
    "Percent": ".percent",
    "$.percent": ".percent",
    "/percent": ".percent",
    "ratio/a": ".ratio.a",
    ".ratio.A": ".ratio.a",
    ".checkout.v2": '."checkout.v2"',
}
"""Paths that lead nowhere, and the part that is meant."""


class TypeTests(SynchronousTestCase):
    """The types of options."""

    def test_unambiguous_spellings_are_accepted(self) -> None:
        for read, cases in TAKEN.items():
            assert {text: read(text) for text in cases} == cases

    def test_other_input_is_rejected_with_a_reason(self) -> None:
        for read, cases in REFUSED.items():
            for told, texts in cases.items():
                for text in texts:
                    with pytest.raises(ArgumentTypeError) as caught:
                        read(text)
                    assert told in str(caught.value), text


class KeyTests(CommandTestCase):
    """`onevalue get` of a part that is not there."""

    def test_the_intended_key_is_suggested(self) -> None:
        value = {"percent": 10, "ratio": {"a": 1}, "checkout.v2": True}
        self.node = WebNode(state=State(Generation(4), value))
        for typed, meant in PARTS.items():
            assert self.run_("get", typed)[2].endswith(f". Do you mean {meant}?\n"), typed
        assert self.run_("get", ".flags")[2] == "onevalue: the value has no .flags\n"
