"""An abbreviation or an argument's name that worked in a release keeps its meaning."""

from importlib import import_module

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli import main
from onevalue.client.blocking import http
from onevalue.client.blocking.nodes import Nodes
from onevalue.client.plans import Lost, Request
from onevalue.common.errors import OutcomeOpenError
from onevalue.common.text.option_values import unabbreviated
from onevalue.node.options import parser as node_options
from tests.lab.releases import RELEASES
from tests.support.project.promises import ROOT

_LINES = (ROOT / "tests" / "data" / "released_options.txt").read_text("utf-8").splitlines()
RELEASED = [line.split() for line in _LINES if not line.startswith("#")]


def meaning_of(typed, options):
    matches = [option for option in options if option.startswith(typed)]
    if typed in options:
        return typed
    return matches[0] if len(matches) == 1 else None


def todays(command):
    """Return a command's options, and its table of abbreviations."""
    if command == main.RUN:
        return {f"--{name.rstrip('=')}" for name in node_options.Options({}).longOpt}, node_options.ABBREVIATIONS
    module, name, _ = main.SUBCOMMANDS[command]
    parser = main._parser(command, getattr(import_module(module), name))
    return set(parser._option_string_actions), main.ABBREVIATIONS.get(command, {})


class AbbreviationTests(SynchronousTestCase):
    def test_every_release_is_listed(self):
        assert {release for release, *_ in RELEASED} == set(RELEASES)

    def test_each_released_abbreviation_keeps_its_meaning(self):
        changed = set()
        for _, command, *released in RELEASED:
            options, table = todays(command)
            for option in released:
                for typed in (option[:length] for length in range(3, len(option))):
                    today = meaning_of(unabbreviated(typed, table, options), options)
                    if meaning_of(typed, released) == option and today != option:
                        changed.add((command, typed))
        assert changed == {("set", "--for")}  # an option of its own since release 0.2


class RenamedArgumentTests(SynchronousTestCase):
    def test_nodes_take_deed_for_fact(self):
        self.patch(http, "exchange", lambda *_: Lost("the connection was reset"))
        nodes = Nodes(["n1"])
        with pytest.raises(OutcomeOpenError, match="the key was installed"):
            nodes.post("/v1/keys/install", {}, deed="the key was installed")
        with pytest.raises(OutcomeOpenError, match="the key was installed"):
            nodes.write(Request("POST", "/v1/keys/install"), deed="the key was installed")
