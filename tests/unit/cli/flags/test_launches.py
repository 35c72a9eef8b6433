"""Whole launches through the command, ramps, git, the page and plain HTTP. All give the same users and findings."""

import json
import shlex
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple

import pytest

from onevalue.client.plans import Request
from onevalue.document.paths import patched
from tests.support.cli.flag_command import FlagTestCase
from tests.support.cli.ramp_cluster import DOCUMENT, RampTestCase
from tests.support.features.page_node import JSON, PageNode
from tests.support.flags.population import EVERYONE, STAFF, first_percent, living_in, users_with


class Step(NamedTuple):
    """`commit` is a merge patch of the flag in the file. `page` is an action with its text or its rule's form."""

    name: str
    users: set
    codes: list
    commit: dict | None
    command: str
    page: tuple
    ramp: str = ""


def rule(name, **entries):
    return {"enabled_for": {"rules": {name: entries}}}


def markets(*countries, **more):
    return "rule", {"name": "markets", "conditions": [{"attribute": "country", "values": countries}], **more}


@cache
def launches():
    by_email = {"attribute": "email", "operator": "ends_with", "values": ["@shop.example"]}
    removal = Step("the removal", set(), ["removes"], None, "set .shop.nav=null", ("remove", ""))
    by_rules = [
        Step(
            "staff",
            STAFF,
            ["widens"],
            rule("staff", email={"ends_with": "@shop.example"}, percent=100),
            "flag .shop.nav 100% --rule staff --where email=*@shop.example",
            ("rule", {"name": "staff", "conditions": [by_email], "percent": "100%"}),
            "50%,100% --rule staff --where email=*@shop.example",
        ),
        Step(
            "a tenth of one country",
            STAFF | (living_in("DE") & first_percent(10)),
            ["widens"],
            rule("markets", country="DE", percent=10),
            "flag .shop.nav 10% --rule markets --where country=DE",
            markets("DE", percent="10%"),
            "1%,10% --rule markets --where country=DE",
        ),
        Step(
            "one country",
            STAFF | living_in("DE"),
            ["widens"],
            rule("markets", percent=100),
            "flag .shop.nav 100% --rule markets",
            markets("DE", percent="100%"),
            "50%,100% --rule markets",
        ),
        Step(
            "more countries",
            STAFF | living_in("DE", "AT", "FR"),
            ["widens"],
            rule("markets", country=["DE", "AT", "FR"]),
            "flag .shop.nav --rule markets --where country=DE,AT,FR",
            markets("DE", "AT", "FR", percent="100%"),
        ),
        Step(
            "one country less",
            STAFF | living_in("DE", "AT"),
            ["narrows"],
            rule("markets", country=["DE", "AT"]),
            "flag .shop.nav --rule markets --exclude country=FR",
            markets("DE", "AT", percent="100%"),
        ),
        Step(
            "everyone",
            EVERYONE,
            ["widens", "percent_beside_rules"],
            {"enabled_for": {"percent": 100}},
            "set .shop.nav.enabled_for.percent=100",
            ("percent", "100%"),
            "10%,100%",
        ),
        Step("an incident", set(), ["narrows"], {"enabled": False}, "flag .shop.nav off", ("off", "")),
        Step(
            "the repair",
            set(),
            ["changes"],
            {"disabled_for": {"country": ["BR"]}},
            "flag .shop.nav --exclude country=BR",
            ("keep_out", "country=BR"),
        ),
        Step("on again", EVERYONE - living_in("BR"), ["widens"], {"enabled": True}, "flag .shop.nav on", ("on", "")),
        removal,
    ]
    by_percentage = [
        Step(
            "a tenth",
            first_percent(10),
            ["widens"],
            {"enabled_for": {"percent": 10}},
            "flag .shop.nav 10%",
            ("percent", "10%"),
            "1%,10%",
        ),
        Step(
            "restricted to one country",
            first_percent(10) & living_in("DE"),
            ["narrows"],
            {"enabled_for": {"percent": 0, "rules": {"markets": {"country": "DE", "percent": 10}}}},
            "flag .shop.nav --restrict --rule markets --where country=DE",
            markets("DE", restricts=True),
        ),
        Step(
            "lowered",
            first_percent(5) & living_in("DE"),
            ["narrows"],
            rule("markets", percent=5),
            "flag .shop.nav 5% --rule markets",
            markets("DE", percent="5%"),
        ),
        removal,
    ]
    return by_rules, by_percentage


class Launching:
    """Each `by_` method takes one step, and returns its findings."""

    def launch(self, take):
        for steps in launches():
            self.start()
            for step in steps:
                findings = take(step)
                assert users_with(self.document()) == step.users, step.name
                assert [finding["code"] for finding in findings] == step.codes, step.name
                assert {finding["path"] for finding in findings} == {".shop.nav"}, step.name
                assert {finding["level"] for finding in findings} <= {"effect", "note"}, step.name

    def strictly(self, line):
        """At a terminal where nobody types, any question fails the command."""
        status, out, err = self.at_terminal(*shlex.split(line), "--warnings-as-errors")
        assert status == 0, (line, err)
        return out

    def send_commit(self, route, step):
        body = json.dumps({"shop": {"nav": step.commit}}).encode()
        response = self.exchange("", Request("PATCH", route, body, {**JSON, "User-Agent": "curl"}), 10, None)
        assert response.status == 200, response.body
        return json.loads(response.body)

    def by_command(self, step):
        if step.command.startswith("set"):  # it has no --dry-run
            planned = self.send_commit("/v1/value/dry-run", step)
        else:
            before = self.document()
            planned = json.loads(self.strictly(f"{step.command} --dry-run --json"))
            assert self.document() == before
        self.strictly(step.command)
        return planned["findings"]


@pytest.mark.slow
class LaunchTests(Launching, FlagTestCase):
    def start(self):
        self.node = PageNode(DOCUMENT, options=["--ofrep"]).start_features()
        self.committed = DOCUMENT

    def document(self):
        return self.node.value

    def by_git(self, step):
        directory = Path(self.enterContext(TemporaryDirectory()))
        (directory / "base.json").write_text(json.dumps(self.committed))
        self.committed = patched(self.committed, {"shop": {"nav": step.commit}})
        (directory / "prod.json").write_text(json.dumps(self.committed))
        self.strictly(f"check {directory}/prod.json")
        out = self.strictly(f"apply {directory}/prod.json --base {directory}/base.json --prune --json")
        return json.loads(out)["findings"]

    def by_page(self, step):
        action, given = step.page
        if action == "rule":
            for form in self.node.rows()[".shop.nav"]["audience"].get("rules", ()):
                if form["name"] == given["name"]:
                    given = {**given, "seen": form["seen"]}
            given = json.dumps({"rule": given})
        preview = self.node.preview(action, ".shop.nav", given).json
        assert self.node.write_reviewed(preview) == 200
        return preview["findings"]

    def by_http(self, step):
        planned = self.send_commit("/v1/value/dry-run", step)
        assert "warnings" not in self.send_commit("/v1/value", step)
        return planned["findings"]

    def test_the_command(self):
        self.launch(self.by_command)

    def test_git(self):
        self.launch(self.by_git)

    def test_the_page(self):
        self.launch(self.by_page)

    def test_http(self):
        self.launch(self.by_http)


@pytest.mark.slow
class RampedLaunchTests(Launching, RampTestCase):
    def start(self):
        self.cluster.write(0, DOCUMENT)

    def document(self):
        self.cluster.run_for(1)
        return self.states()[1].value

    def by_ramp(self, step):
        if step.ramp:
            step = step._replace(command=f"flag .shop.nav {step.ramp} --every 2s --check true")
        return self.by_command(step)

    def test_ramps(self):
        self.launch(self.by_ramp)
