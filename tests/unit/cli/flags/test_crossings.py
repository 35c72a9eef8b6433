"""Parents and experiments, each crossed with every other way to change a flag, on three simulated nodes.

A class is a row of the table, and a method of `Crossings` is a column. The columns that need a program, which are its
cache and release 0.15, are in tests/e2e/clients/test_restarts_in_experiments.py and
tests/e2e/upgrades/test_outdated_clients.py.
"""

import json
import re

from twisted.internet.defer import Deferred

from onevalue import FixedFlags
from onevalue.cli.subcommand import Exit
from onevalue.common.types import Generation
from onevalue.document.paths import patched
from onevalue.features.rollouts.stages import begin_stage
from onevalue.store.crdt.stamps import Stamp
from onevalue.store.rollout_stage import Stage
from onevalue.store.state import State
from tests.support.cli.scheduling import ScheduleTestCase, flag_with
from tests.support.fakes import make_member
from tests.support.web.secured_node import ADMIN, SecuredNode

VALUES = {"off": 1, "control": 10, "green": 100}
SPLIT = {"control": 50, "green": 50, "by": "org", "pinned": {"green": {"users": ["qa1"]}}, "values": VALUES}
CHILD = {"enabled": True, "enabled_for": {"percent": 80}, "disabled_for": {"$without": ["shop.cart"]}}
USERS = [("qa1", "org-0"), *((f"user-{number}", f"org-{number % 10}") for number in range(40))]


def shop_with(**flags):
    return {"shop": {"rps": 5, "exceptions": {"rps": {"nav": 500}}, "banner": "", **flags}}


def reading(document):
    """Return all that each user gets from `.shop.nav`: the flag, its variant's value, and its exception."""
    flags = FixedFlags(document)
    return [
        (
            flags.enabled("shop.nav", user, org=org, default=True),
            flags.get("shop.nav.variant", VALUES["off"], user=user, org=org),
            flags.get("shop.rps", 0, user=user, org=org),
        )
        for user, org in USERS
    ]


KILLED = [(False, VALUES["off"], 5)] * len(USERS)


class Crossings:
    """`switch` is the key whose kill must take `.shop.nav` from everyone."""

    def setUp(self):
        super().setUp()
        self.cluster.write(0, self.document)
        self.cluster.run_for(1)
        self.live = reading(self.document)
        assert {on for on, _, _ in self.live} == {True, False}

    def check(self, expected):
        for state in self.states():
            assert reading(state.value) == expected

    def check_refused(self, document):
        wire = self.send_json(0, "PUT", "/v1/value", document)
        self.cluster.run_for(1)
        [response] = wire.take_responses()
        assert response.status == 428
        assert b".shop.nav" in response.body

    def job(self, commit, status=0, options=""):
        base = self.file(self.document, "base.json")
        file = self.file(patched(self.document, {"shop": commit}))
        return self.command(f"apply {file} --base {base} --prune --yes {options}", status, author="ci")

    def switched(self, on):
        name = self.switch.rpartition(".")[2]
        return {name: on if self.document["shop"][name] is True else {"enabled": on}}

    def test_a_kill(self):
        printed = self.command(f"flag {self.switch} off")
        self.check(KILLED)
        assert "shop.nav" in printed
        printed = self.command(f"flag {self.switch} on")
        self.check(self.live)
        assert "shop.nav" in printed

    def test_an_override(self):
        self.command(f"flag {self.switch} off --for 10s")
        self.check(KILLED)
        self.command("flag .shop.nav 100% --for 5s")
        self.check(KILLED)
        self.cluster.run_for(11)
        self.check(self.live)

    def test_a_raise_that_falls_due_during_a_kill(self):
        self.command(f"flag .shop.nav 100% --from {self.nine}")
        self.command(f"flag {self.switch} off")
        self.run_past(self.nine)
        self.check(KILLED)

    def test_a_scheduled_end(self):
        self.command(f"flag .shop.nav off --from {self.nine}")
        self.check(self.live)
        self.run_past(self.nine)
        self.check(KILLED)

    def test_an_undo_of_the_kill(self):
        self.command(f"flag {self.switch} off")
        self.command(f"undo {self.switch} --yes")
        self.check(self.live)

    def test_an_undo_of_a_kill_that_someone_has_repeated(self):
        self.command(f"flag {self.switch} off")
        first = self.states()[0].tag
        self.command(f"flag {self.switch} off", author="bob")
        assert "bob" in self.refused(f"undo {first} --yes")

    def test_a_late_job(self):
        self.command(f"flag {self.switch} off", author="bob")
        self.job({"nav": {"enabled_for": {"percent": 100}}, "banner": "sale"})
        self.check(KILLED)
        assert self.flag("banner") == "sale"

    def test_the_plan_of_a_job_during_an_override(self):
        self.command(f"flag {self.switch} off --for 1h", author="bob")
        printed = self.job({"nav": {"enabled_for": {"percent": 100}}}, options="--dry-run")
        assert re.search(r"Forecast of .shop.nav:\n.*\n +until .*off.*bob.*\n +then +80% +100% +<", printed), printed

    def test_the_plan_of_an_undo_during_an_override(self):
        self.command(f"flag {self.switch} off --for 1h", author="bob")
        self.command("flag .shop.nav 10%")
        printed = self.command(f"undo {self.states()[0].tag} --yes")
        assert len(re.findall(r"\n +then +10% +80% +<", printed)) == 1, printed

    def test_a_kill_from_git(self):
        self.job(self.switched(on=False))
        self.check(KILLED)

    def test_a_blind_write_of_an_old_copy(self):
        self.command(f"flag {self.switch} off")
        self.check_refused(self.document)
        self.check(KILLED)

    def test_a_rollout(self):
        raised = patched(self.document, {"shop": {"nav": {"enabled_for": {"percent": 100}}}})
        parts = self.cluster.parts(1)
        stage = Stage((parts.name,), raised, "r1", Stamp(parts.wall_clock(), 0, parts.store.writer))
        Deferred.fromCoroutine(begin_stage(parts.writer, stage))
        self.cluster.run_for(1)
        assert reading(self.states()[0].newest) == reading(raised)
        self.command(f"flag {self.switch} off")
        for state in self.states():
            assert reading(state.value) == KILLED
            assert reading(state.newest) == KILLED

    def test_a_ramp(self):
        self.after(5, self.send_json, 1, "PATCH", "/v1/value?author=oncall", {"shop": self.switched(on=False)})
        status, err = self.ramp("90%,100%")
        assert status == Exit.CONDITION
        assert "is off" in err
        assert "oncall" in err
        assert "fell back from 90% to 80%" in err
        self.cluster.run_for(1)
        self.check(KILLED)
        assert self.percents() == {80}
        assert self.ramp("90%,100%")[0] == Exit.ERROR

    def test_a_partition(self):
        self.partition()
        self.command(f"flag {self.switch} off --ack 1")
        self.cluster.run_for(1)
        self.write_flag(1, {"enabled_for": {"percent": 100}, "split": {"green": 70, "control": 30}})
        self.cluster.run_for(5)
        self.heal()
        self.cluster.run_for(60)
        assert self.percents() == {100}
        self.check(KILLED)

    def test_a_scoped_token(self):
        node = SecuredNode(state=State(Generation(1), self.document))
        owner = node.create("owner", write=[self.switch])
        other = node.create("other", write=[".pay"])
        kill = {"shop": self.switched(on=False)}
        assert node.call(other, "PATCH /v1/value", kill).status == 403
        assert node.call(owner, "PATCH /v1/value", kill).status == 200
        assert reading(node.store.current.value) == KILLED

    def test_a_node_of_the_previous_release(self):
        node = SecuredNode(state=State(Generation(1), {"shop": {}}))
        node.set_members(make_member("n1", http="http:8080", ov="0.16.0"), make_member("n2", ov="0.15.0"))
        refusal = node.call(ADMIN, "PATCH /v1/value", self.document)
        assert refusal.status == 422
        assert "n2" in refusal.json["detail"]
        node.set_members(make_member("n1", http="http:8080", ov="0.16.0"), make_member("serf"))
        assert node.call(ADMIN, "PATCH /v1/value", self.document).status == 200
        node.set_members(make_member("n2", ov="0.15.0"))
        assert node.call(ADMIN, "PATCH /v1/value", {"shop": self.switched(on=False)}).status == 200


class ParentCrossings(Crossings):
    """The further ways in which a child could escape its parent's kill, or lose its own."""

    switch = ".shop.cart"

    def test_a_kill_writes_no_child(self):
        self.command("flag .shop.cart off")
        assert self.flag() == self.document["shop"]["nav"]

    def test_the_list_names_the_parent(self):
        self.command("flag .shop.cart off")
        [row] = (line for line in self.command("flag").splitlines() if line.startswith(".shop.nav"))
        assert row.split()[1:6] == ["off", "because", "shop.cart", "is", "off;"]

    def next_cell(self):
        header, *rows = self.command("flag").splitlines()
        [row] = (line for line in rows if line.startswith(".shop.nav"))
        return row[header.index("NEXT") : header.index("DESCRIPTION")].strip()

    def test_the_forecast_follows_the_parent_s_override(self):
        self.command("flag .shop.cart off --for 1h", author="bob")
        assert re.search(
            r"until \S+ +off, because shop.cart is off \(set by bob\S*\)\n.*then +80%", self.command("flag .shop.nav")
        )
        assert self.next_cell().startswith("off for 60 min")

    def test_the_forecast_follows_the_parent_s_step(self):
        self.command("flag .shop.cart 100% --yes")
        self.command(f"flag .shop.cart off --from {self.nine}")
        assert re.search(r"until \S+ +80%\n.*then +off, because shop.cart is off", self.command("flag .shop.nav"))
        assert self.next_cell().startswith("shop.cart off in")
        change = json.loads(self.run_("flag", ".shop.nav", "--json")[1])["next_change"]
        assert change["kind"] == "end"
        assert change["parent"] == "shop.cart"

    def test_a_child_s_schedule_goes_on_while_its_parent_is_off(self):
        self.command(f"flag .shop.nav 100% --from {self.nine}")
        self.command("flag .shop.cart off --for 60s")
        assert re.search(r"is off \(set by ann\S*\)\n.*then +100%", self.command("flag .shop.nav"))
        self.run_past(self.nine)
        self.check(KILLED)
        self.cluster.run_for(45)
        self.check(reading(patched(self.document, {"shop": {"nav": {"enabled_for": {"percent": 100}}}})))

    def test_a_child_s_kill_that_outlasts_its_parent_s_is_one_wait(self):
        self.command("flag .shop.cart off --for 1h")
        self.command("flag .shop.nav off --for 5h")
        assert self.next_cell().startswith("off for 5 h")

    def test_a_parent_s_kill_that_outlasts_its_child_s_is_one_wait(self):
        self.command("flag .shop.cart off --for 5h")
        self.command("flag .shop.nav off --for 1h")
        assert self.next_cell().startswith("off for 5 h")

    def test_an_undo_does_not_remove_a_parent_that_was_killed_since(self):
        for kill in ("off", "off --for 1h"):
            self.command("flag .shop.cart on")
            self.command('flag .shop.nav --requires ""')
            self.command("flag .shop.nav --requires shop.cart")
            addition = self.states()[0].tag
            self.command(f"flag .shop.cart {kill}", author="bob")
            assert "bob" in self.refused(f"undo {addition} --yes")

    def test_an_undo_removes_a_parent_that_nobody_has_killed(self):
        self.command('flag .shop.nav --requires ""')
        self.command("flag .shop.nav --requires shop.cart")
        self.command("undo .shop.nav --yes")
        assert "$without" not in json.dumps(self.flag())

    def test_an_undo_does_not_revive_a_parent_that_was_added_since(self):
        self.command('flag .shop.nav --requires ""')
        self.command("flag .shop.cart off")
        kill = self.states()[0].tag
        self.command("flag .shop.nav --requires shop.cart", author="bob")
        assert "bob" in self.refused(f"undo {kill} --yes")

    def test_an_undo_keeps_a_repeated_kill_of_the_child_while_its_parent_is_off(self):
        self.command("flag .shop.cart off")
        self.command("flag .shop.nav off")
        first = self.states()[0].tag
        self.command("flag .shop.nav off", author="bob")
        assert "bob" in self.refused(f"undo {first} --yes")

    def test_a_job_does_not_remove_a_killed_parent(self):
        commit = {"nav": {"disabled_for": None}}
        self.command("flag .shop.cart off", author="bob")
        assert ".shop.cart" in self.job(commit, Exit.ERROR)
        self.check(KILLED)
        self.command("flag .shop.cart on", author="bob")
        self.job(commit)
        assert "$without" not in json.dumps(self.flag())

    def test_a_blind_write_neither_removes_the_parent_nor_turns_the_child_on(self):
        self.command("flag .shop.cart off")
        stale = self.states()[0].value
        orphan = patched(stale, {"shop": {"nav": {"disabled_for": {"$without": []}}}})
        self.check_refused(orphan)
        self.command("flag .shop.nav off")
        self.check_refused(stale)

    def test_a_parent_that_is_removed_during_a_partition_leaves_its_new_child_false(self):
        self.command('flag .shop.nav --requires ""')
        self.partition()
        self.command("set .shop.cart=null --yes --ack 1")
        self.write_flag(1, {"disabled_for": {"$without": ["shop.cart"]}})
        self.cluster.run_for(5)
        self.heal()
        self.cluster.run_for(60)
        self.check(KILLED)


class ExperimentTests(Crossings, ScheduleTestCase):
    switch = ".shop.nav"
    document = shop_with(nav={"enabled": True, "enabled_for": {"percent": 80}, "split": SPLIT})


class SkippedRemovalOfParentTests(ScheduleTestCase):
    """A commit frees `.shop.nav` from its killed parent, kills `.shop.sale`, and has a change that needs the former."""

    def check(self, commit):
        nav = {**CHILD, "disabled_for": {"$without": ["shop.cart", "shop.login"], "segments": ["blocked"]}}
        segments = {"blocked": {"users": ["eve"]}, "staff": {"users": ["ann"]}}
        login = {"enabled": True, "enabled_for": {"segments": ["staff"]}}
        base = shop_with(cart=True, sale=True, nav=nav, login=login, tip=flag_with(0), segments=segments)
        file = patched(base, {"shop": {"nav": {"disabled_for": None}, "sale": False, "banner": "new", **commit}})
        self.cluster.write(0, base)
        self.cluster.run_for(1)
        job = f"apply {self.file(file)} --base {self.file(base, 'base.json')} --prune --yes"
        self.command("flag .shop.cart off", author="bob")
        printed = self.command(job, Exit.ERROR, author="ci")
        assert self.states()[0].value == patched(base, {"shop": {"cart": False, "sale": False, "banner": "new"}})
        assert "turned off or lowered .shop.cart" in printed
        self.command("flag .shop.cart on", author="bob")
        self.command(job, author="ci")
        assert self.states()[0].value == file

    def test_it_becomes_a_parent(self):
        self.check({"tip": {**flag_with(100), "disabled_for": {"$without": ["shop.nav"]}}})

    def test_it_becomes_the_parent_of_a_new_flag(self):
        self.check({"gifts": {**flag_with(100), "disabled_for": {"$without": ["shop.nav"]}}})

    def test_its_other_parent_gets_a_parent(self):
        self.check({"login": {"disabled_for": {"$without": ["shop.tip"]}}})

    def test_its_other_parent_is_removed(self):
        self.check({"login": None})

    def test_its_segment_is_removed(self):
        self.check({"segments": {"blocked": None}})

    def test_a_refused_plan_names_a_withheld_kill_once(self):
        base = shop_with(sale=True, nav=flag_with(0))
        self.cluster.write(0, base)
        self.cluster.run_for(1)
        orphan = {**flag_with(100), "disabled_for": {"$without": ["shop.missing"]}}
        file = patched(base, {"shop": {"sale": False, "nav": flag_with(100), "tip": orphan}})
        printed = self.refused(f"apply {self.file(file)} --base {self.file(base, 'base.json')}")
        assert printed.count("onevalue flag .shop.sale off") == 1


class ChildOfSwitchTests(ParentCrossings, ScheduleTestCase):
    document = shop_with(cart=True, nav=CHILD)


class ExperimentUnderLaunchTests(ParentCrossings, ScheduleTestCase):
    document = shop_with(cart={"enabled": True, "enabled_for": {"percent": 70}}, nav={**CHILD, "split": SPLIT})
