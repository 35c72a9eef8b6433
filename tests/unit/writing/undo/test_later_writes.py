"""No form of undo ends a kill that someone has made or repeated since the undone write."""

import json
import shlex

import pytest

from tests.support.cli.command_in_memory import CommandTestCase

FLAGD = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
DOCUMENT = {
    "checkout": True,
    "wallet": False,
    "rps": 1,
    "nav": {"enabled": True, "enabled_for": {"percent": 50, "segments": ["staff"]}},
    "geo": {**FLAGD, "targeting": {"if": [{"var": "beta"}, "on", "off"]}},
    "theme": {**FLAGD, "variants": {"on": "dark", "off": "light"}},
    "segments": {"staff": {"users": {"eve": True}}},
}

# The key that Ann undoes, her write, and Bob's later write.
KILLS = (
    (".checkout", "flag .checkout off", "flag .checkout off"),
    (".checkout", "flag .checkout off", "flag .checkout off --for 1h"),
    (".checkout", "flag .checkout off --for 1h", "flag .checkout off"),
    (".checkout", "set .checkout=false .rps=2", "set .checkout=false .rps=3"),
    (".new", "set .new=false", "flag .new off"),
    (".nav", "flag .nav off", "flag .nav off"),
    (".nav", "flag .nav 0%", "flag .nav 0%"),
    (".geo", "flag .geo off", "flag .geo off"),
    (".geo.targeting", "set .geo.targeting=null", "flag .geo off"),
    (".theme", "flag .theme off", "flag .theme off"),
    (".segments", "set .segments.staff.users.eve=false", "set .segments.staff.users.eve=false"),
)


class LaterKillTests(CommandTestCase):
    def write(self, author, command):
        self.environ["SUDO_USER"] = author
        status, out, err = self.run_(*shlex.split(command))
        assert status == 0, err
        return out.strip()

    def start(self, first, second):
        """Return the tag of the first write."""
        self.setUp()
        self.write("ci", f"set '{json.dumps(DOCUMENT)}'")
        tag = self.write("ann", first)
        self.write("bob", second)
        return tag

    @property
    def value(self):
        return self.node.store.current.value

    def check_refusals(self, key, first, second):
        tag = self.start(first, second)
        killed = self.node.store.current
        for target in (key, tag):
            status, _, err = self.run_("undo", target, "--yes")
            assert status == 1, (first, second, err)
            assert f"onevalue set {key}" not in err.replace("'", "")
        response = self.node.request("POST", "/v1/undo", json.dumps({"tag": tag}).encode())
        assert response.status == 409
        problem = json.loads(response.body)
        assert problem["killed"]
        assert DOCUMENT not in [state["value"] for state in problem["candidates"]]
        assert self.node.store.current == killed

    def test_two_people_turn_one_switch_off(self):
        self.check_refusals(*KILLS[0])
        status, _, err = self.run_("undo", "--yes")
        assert status == 1
        assert "bob@" in err

    @pytest.mark.slow
    def test_each_kind_of_kill(self):
        for row in KILLS[1:]:
            self.check_refusals(*row)

    def test_a_repeated_on_stands_too(self):
        """The switch may be `maintenance`."""
        for second in ("flag .wallet on", "flag .wallet on --for 1h"):
            self.start("flag .wallet on", second)
            status, _, err = self.run_("undo", ".wallet", "--yes")
            assert status == 1
            assert "bob@" in err
            assert self.value["wallet"] is True

    def test_the_other_keys_of_the_write_can_be_undone(self):
        for second in ("flag .checkout off", "flag .checkout off --for 1h"):
            self.start("set .checkout=false .wallet=true", second)
            self.write("ann", "undo .wallet --yes")
            assert self.value == {**DOCUMENT, "checkout": False}

    def test_switches_are_undone_in_reverse_order(self):
        tag = self.start("flag .checkout off", "flag .checkout on")
        self.write("ann", "undo --yes -m 'too soon'")
        self.write("ann", f"undo {tag} --yes")
        assert self.value == DOCUMENT

    def test_a_kill_just_before_the_second_attempt_stands(self):
        self.start("flag .checkout off", "set .rps=2")
        patches = [b'{"rps": 3}', b'{"checkout": false}']
        exchange = self.exchange

        def racing(url, request, *rest):
            if request.method != "GET" and request.path.startswith(("/v1/value", "/v1/undo")) and patches:
                self.node.request("PATCH", "/v1/value", patches.pop(0))
            return exchange(url, request, *rest)

        self.exchange = racing
        assert self.run_("undo", ".checkout", "--yes")[0] == 1
        assert self.value == {**DOCUMENT, "checkout": False, "rps": 3}
