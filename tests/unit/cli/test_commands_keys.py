"""Reading and changing single keys, and the summary that `onevalue set` prints on a terminal."""

import json

from onevalue.cli.status.fleet import FleetReport
from onevalue.client.responses import Reading
from onevalue.common.membership.members import Status
from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.programs.streams.records import Ending
from onevalue.store.state import State
from tests.support.cli.command_in_memory import CommandTestCase, json_response
from tests.support.cli.summaries import without_summary
from tests.support.fakes import make_member
from tests.support.golden import check_wording
from tests.support.web.node import WebNode

FLAGS: dict[str, Value] = {"flags": {"checkout": True, "a.b": [10, 20]}, "percent": 10, "name": "v1"}


class KeysTestCase(CommandTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.node = WebNode(state=State(Generation(4), FLAGS, "n2", 1_700_000_000.0))

    @property
    def value(self) -> Value:
        return self.node.store.current.value


class GetTests(KeysTestCase):
    def test_a_key_is_printed_like_the_whole_value(self) -> None:
        for arguments, out in [
            ((".flags.checkout",), "true\n"),
            (('.flags."a.b".1',), "20\n"),
            ((".name", "--raw"), "v1\n"),
            ((".",), json.dumps(FLAGS, sort_keys=True) + "\n"),
        ]:
            assert self.run_("get", *arguments) == (0, out, "")
        printed = json.loads(self.run_("get", ".percent", "--json")[1])
        assert (printed["value"], printed["tag"]) == (10, self.node.store.current.tag)

    def test_a_missing_key_is_an_error(self) -> None:
        assert self.run_("get", ".flags.pay.x") == (1, "", "onevalue: the document has no .flags.pay\n")
        self.asked.clear()
        check_wording(self.usage("get", "flags pay"))

    def test_the_leading_dot_is_optional(self) -> None:
        assert self.run_("get", "flags.checkout")[1] == "true\n"
        assert self.run_("set", "flags.checkout=false", "percent=5")[0] == 0
        assert self.value == {"flags": {"checkout": False, "a.b": [10, 20]}, "percent": 5, "name": "v1"}


class SetTests(KeysTestCase):
    def test_keys_are_set_in_one_write(self) -> None:
        assert self.run_("set", ".percent=25", ".new.x=[1]", '.flags."a.b"=null', '.name="v2"')[0] == 0
        assert self.value == {"flags": {"checkout": True}, "percent": 25, "new": {"x": [1]}, "name": "v2"}
        assert self.node.store.current.generation == 5

    def test_an_object_that_is_set_replaces_the_old_one(self) -> None:
        """Keep none of its old members, which a merge patch alone would do."""
        self.run_("set", '.flags={"pay": {"x": 1}}')
        self.run_("set", '.flags={"pay": {"y": 2}}', ".name=null")
        assert self.value == {"flags": {"pay": {"y": 2}}, "percent": 10}

    def test_a_scalar_is_not_turned_into_an_object(self) -> None:
        """Write nothing, since a list would be lost."""
        for wrong, parent in [('.flags."a.b".x=1', '.flags."a.b" is a list'), (".percent.a.b=1", ".percent is a num")]:
            status, out, err = self.run_("set", wrong)
            assert (status, out, parent in err) == (1, "", True)
        self.node = WebNode()
        self.run_("set", "42")
        check_wording(self.run_("set", ".a=1")[2])

    def test_the_first_key_replaces_the_initial_scalar(self):
        self.node = WebNode()
        assert self.run_("set", ".shop.checkout=true")[0] == 0
        assert self.value == {"shop": {"checkout": True}}

    def test_an_invalid_assignment_is_a_usage_error(self) -> None:
        for words in [
            [".percent", "25"],
            ["1", "2"],
            [".a="],
            [".=5"],
            [".a=1", ".a.b=2"],
            [".a=\udcff"],
        ]:
            check_wording(self.usage("set", *words))
        assert "only one of" in self.usage("set", ".a=1", "--string", "b")

    def test_a_write_records_its_author_and_message(self) -> None:
        self.environ["SUDO_USER"] = "ann"
        self.run_("set", ".percent=1", "-m", "INC-4 ✓")
        current = self.node.store.current
        assert (current.author.partition("@")[0], current.message) == ("ann", "INC-4 ✓")
        self.environ["SUDO_USER"] = "ü\n" * 50
        self.run_("set", "1", "--yes")
        assert self.node.store.current.author == (r"ü\n" * 50).encode()[:64].decode(errors="ignore")


class SummaryTests(KeysTestCase):
    def test_a_terminal_shows_the_old_value_and_the_hosts_in_sync(self) -> None:
        self.node = WebNode(state=State(Generation(4), 50))
        self.add_responding_members(n2={}, n3={"tag": State(Generation(4), 50).tag})
        members = [make_member("n4", http="http:8080", status=Status.FAILED), make_member("serf")]
        self.node.membership.set_members(*self.node.membership.members(), *members)
        shown = "25, on 2 of 4 nodes (was 50)\nn4 is down\nn3 has an older value\n"
        assert self.at_terminal("set", "25") == (0, shown, "")

    def test_a_write_that_reaches_no_peer_warns(self) -> None:
        self.node = WebNode(state=State(Generation(4), 50))
        warning = "No other node is reachable: this node is partitioned, or all the others are down\nn2 is down\n"
        warning += "onevalue: written, but the other nodes are unreachable or slow; it will spread when one responds\n"
        self.node.membership.set_members(make_member("n1", http="1"), make_member("n2", http="1", status=Status.FAILED))
        for silence_s, asked, err in ((0.5, 2, ""), (60.0, 3, warning), (None, 3, warning)):
            self.node.membership.contact_s = silence_s
            self.asked.clear()
            status, out, stderr = self.run_("set", "25")
            assert (status, out, without_summary(stderr), len(self.asked)) == (
                0,
                f"{self.node.store.current.tag}\n",
                err,
                asked,
            )
        self.node.membership.set_members(make_member("n1", http="1"))
        assert self.run_("set", "26")[2] == "26 (was 25)\n"

    def test_a_large_fleet_counts_the_queried_hosts(self) -> None:
        fleet = {"expected": 900, "asked": 31, "have": 30, "health": {"troubles": []}}
        self.script = {"GET /v1/fleet": [json_response(200, fleet)]}
        assert "25, on 30 of the 31 nodes queried (was " in self.at_terminal("set", "25", "--yes")[1]

    def test_a_terminal_names_a_new_flag_instead_of_truncating_its_json(self) -> None:
        self.run_("set", '{"percent": 1}')
        out = self.at_terminal("set", '.nav={"enabled": true, "enabled_for": {"percent": 10}}')[1]
        assert out == "written\n    nav: is new, and on for 10% of users\n"

    def test_a_terminal_shows_no_truncated_json_when_flags_replace_a_plain_value(self) -> None:
        self.node.put(b"42")
        out = self.at_terminal("set", '{"nav": {"enabled": true, "enabled_for": {"percent": 10}}}')[1]
        assert out.startswith("written (was 42)\n")

    def test_the_summary_has_the_name_of_the_cluster(self) -> None:
        fleet = {"cluster": "prod\x1b", "expected": 3, "asked": 3, "have": 3, "health": {"troubles": []}}
        self.script = {"GET /v1/fleet": [json_response(200, fleet)] * 2}
        assert self.run_("set", ".percent=5")[2].startswith("written, on 3 of 3 nodes in cluster prod\\u001b\n")
        assert "25, on 3 of 3 nodes in cluster prod\\u001b (was " in self.at_terminal("set", "25", "--yes")[1]

    def test_after_a_later_write_the_count_of_programs_is_a_lower_bound(self) -> None:
        programs = {"connected": 7, "have": 2, "text": "2 of 7 have the value"}
        report = FleetReport(3, 3, 3, (), {"name": "n1", "state": {"tag": "2-0123456789abcdef"}, "programs": programs})
        written = Reading(self.node.store.current, "1-0123456789abcdef", {"node": "n1"})
        assert (report.programs, report.counting(written).programs) == (
            programs["text"],
            f"at least {programs['text']}",
        )

    def test_a_terminal_waits_for_programs_and_shows_their_count_but_a_script_does_neither(self) -> None:
        programs = self.node.context.programs
        programs.connect("stream", "api", "10.2.0.7")
        programs.confirm("stream", programs.version)
        self.run_("set", ".percent=1")
        started_s = self.node.clock.seconds()
        assert self.run_("set", ".percent=5")[1:] == (
            f"{self.node.store.current.tag}\n",
            "written\n    .percent: 1 -> 5\n",
        )
        assert self.node.clock.seconds() - started_s < 0.5
        assert "\nprograms  0 of 1 have the value; api on 10.2.0.7 is " in self.at_terminal("set", ".percent=6")[1]
        assert "\nprograms 0 of 1 have the value; api on 10.2.0.7 is " in self.run_("status")[1]
        self.node.clock.advance(5)
        assert self.run_("status", "--check")[0] == 1
        assert " api on 10.2.0.7 (node n1): is connected, but has not confirmed" in self.run_("status", "--all")[1]
        programs.disconnect("stream", Ending.SILENT)
        assert " api on 10.2.0.7 (node n1): has not been seen since its host went" in self.run_("status", "--all")[1]
        assert self.run_("status", "--check")[0] == 0

    def test_an_object_shows_its_changed_keys(self) -> None:
        assert self.at_terminal("set", ".percent=25", ".name=null") == (
            0,
            'written\n    .name: "v1" (removed)\n    .percent: 10 -> 25\n',
            "",
        )
        assert self.at_terminal("set", ".percent=25")[1] == "written\n    no change\n"

    def test_programs_get_the_tag_or_the_whole_state(self) -> None:
        self.node.membership.contact_s = 0.5
        status, out, _ = self.run_("set", "25", "--yes")
        assert (status, out) == (0, self.node.store.current.tag + "\n")
        assert [request.path.partition("?")[0] for _, request, _ in self.asked] == [
            "/v1/value",
            "/v1/value",
            "/v1/usage",
        ]
        assert json.loads(self.at_terminal("set", "26", "--json")[1])["value"] == 26
        assert len(self.asked) == 5
