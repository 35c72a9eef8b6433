"""Test the verbs about the cluster: their requests, their output and their exit statuses."""

import json
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from onevalue.client.plans import Lost
from onevalue.client.responses import Response
from onevalue.common.membership.members import KeyResult, QueryResult, Status
from onevalue.common.security.key_text import encode_key
from onevalue.common.types import Generation
from onevalue.programs.reports.records import Report
from onevalue.store.state import State
from tests.support.cli.command_in_memory import URL, CommandTestCase, json_response
from tests.support.cli.prompts import Terminal
from tests.support.fakes import make_member
from tests.support.golden import check_wording

KEY = bytes(range(16))


class ClusterTests(CommandTestCase):
    def both(self, *arguments: str) -> tuple[str, Any]:
        status, text, _ = self.run_(*arguments)
        assert status == 0
        status, line, _ = self.run_(*arguments, "--json")
        assert (status, line.count("\n")) == (0, 1)
        return text, json.loads(line)

    def test_members_are_a_table(self) -> None:
        self.add_responding_members()
        self.node.membership.set_members(
            make_member("n1", http="http:8080", is_old=True),
            make_member("n2", "10.0.0.2", suspect=True, role="a\x1b[2J", ov="0.2.0.post7"),
            make_member("n3", "10.0.0.3", status=Status.FAILED),
        )
        text, printed = self.both("members")
        assert [member["name"] for member in printed["members"]] == ["n1", "n2", "n3"]
        head, *lines = text.splitlines()
        assert head.split() == ["NAME", "ADDRESS", "STATUS", "ROUND", "TRIP", "HTTP", "VERSION", "TAGS"]
        assert lines[0].split()[:3] == ["n1", "127.0.0.1:7946", "alive"]
        assert "alive (suspect)" in lines[1]
        assert r"role=a\u001b[2J" in lines[1]
        assert "failed" in lines[2]
        self.environ["TERM"] = "xterm"
        shown = self.run_("members", out=Terminal())[1].splitlines()
        assert shown[0].split()[-2:] == ["VERSION", "TAGS"]
        assert shown[1].split()[-2] == "unknown"
        assert "  0.2.0.post7  role=" in shown[2]
        assert (shown[3][:5], shown[3][-4:]) == ("\x1b[31m", "\x1b[0m")
        self.run_("members", "--rtt-from", "n 2")
        assert self.asked[-1][1].path == "/v1/members?rtt_from=n+2"

    def test_problems_follow_the_member_list(self) -> None:
        """Scripts count the rows, so a pipe gets only those."""
        report = Report(self.node.store.here.value_tag, ok=False, reason="no database")
        self.add_responding_members(
            n1b={"trouble": "it is full"}, n2={"applied": report.to_json()}, n3={"tag": State(Generation(3), 1).tag}
        )
        disk = "the disk of n1b is not writable: it is full"
        program = "a program on n2 failed to apply the document: no database"
        _, out, err = self.run_("members")
        assert out.splitlines()[5:] == []
        assert err.splitlines() == [disk, program, "n3 has an older value"]
        assert self.at_terminal("members")[1].splitlines()[5:] == [disk, program, "n3 has an older value"]
        assert {request.method for _, request, _ in self.asked} == {"GET"}

    def test_members_are_listed_without_a_health_report(self) -> None:
        for outcome in (
            Lost("reset"),
            json_response(403, {}),
            json_response(200, {}),
            json_response(200, {"health": {"troubles": [7]}}),
        ):
            self.script = {"GET /v1/fleet": [outcome]}
            status, out, err = self.run_("members")
            assert (status, len(out.splitlines())) == (0, 2)
            assert "cannot list the cluster's problems" in err

    def test_an_unknown_outcome_is_status_5(self) -> None:
        for path, arguments, what in [
            ("event", ["event", "deploy"], "unknown whether the event was sent"),
            ("force-leave", ["force-leave", "n3"], "unknown whether the node was removed"),
        ]:
            self.asked.clear()
            self.script = {f"POST /v1/{path}": [Lost("reset")]}
            status, _, err = self.run_(*arguments, "--url", f"{URL},{URL}")
            assert (status, what in err, len(self.asked)) == (5, True, 2)  # a probe, and the request
        self.script = {
            "POST /v1/query": [Lost("reset"), json_response(503, {}), json_response(200, {"acks": [], "answers": []})]
        }
        assert self.run_("query", "load", "--url", f"{URL},{URL},{URL}")[0] == 0
        self.script = {"POST /v1/query": [Lost("reset")]}
        status, _, err = self.run_("query", "load")
        assert (status, "reset" in err, "known" in err) == (1, True, False)
        self.asked.clear()
        self.usage("query", "load", "--query-timeout", "26")

    def test_query_prints_the_responses(self) -> None:
        self.node.membership.query_result.callback(QueryResult(("n1", "n2"), (("n1", b"yes"), ("n2", b"\xff"))))
        asked = ["query", "load", "now", "--ack", "--node", "n1", "--node", "n2", "--tag", "role=web.*"]
        status, text, _ = self.run_(*asked, "--relay-factor", "1", "--query-timeout", "2")
        assert status == 0
        assert [line.split() for line in text.splitlines()] == [
            ["FROM", "ANSWER"],
            ["n1", "yes"],
            ["n2", "/w=="],
            ["heard", "by:", "n1,", "n2"],
        ]
        [query] = self.node.membership.queries
        assert (query.name, query.payload, query.nodes, query.tags) == ("load", b"now", ("n1", "n2"), {"role": "web.*"})
        assert (query.ack, query.relay_factor, query.timeout_s) == (True, 1, 2.0)
        assert "NAME=REGEX" in self.run_("query", "load", "--tag", "role")[2]

    def test_event_is_sent_to_all_members(self) -> None:
        assert self.run_("event", "deploy", "7") == (0, "sent deploy\n", "")
        assert self.run_("event", "deploy", "-", "--coalesce", stdin=b"\x00\xff")[0] == 0
        assert self.node.membership.sent_events == [("deploy", b"7", False), ("deploy", b"\x00\xff", True)]
        assert self.run_("event", "onevalue")[0] == 1

    def test_force_leave_names_the_member(self) -> None:
        self.node.membership.set_members(make_member("n1"), make_member("n3", status=Status.FAILED))
        assert self.run_("force-leave", "n3") == (0, "n3 counts as left\n", "")
        assert self.run_("force-leave", "n3", "--prune") == (0, "n3 is forgotten\n", "")
        assert self.node.membership.forced == [("n3", False), ("n3", True)]
        status, _, err = self.run_("force-leave", "nobody")
        assert (status, "nobody" in err) == (1, True)


class KeysTests(CommandTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.environ["HOME"] = "/"
        dial = self.node.dial
        self.patch(self.node, "dial", lambda data, _peer: dial(data, peer="127.0.0.1"))

    def respond_with(self, **fields: Any) -> None:
        body = {"nodes": 2, "answers": 2, "errors": 0, "messages": {}, "keys": {}, "primary_keys": {}, **fields}
        self.node.membership.key_result.callback(KeyResult(**body))

    def test_a_key_comes_from_standard_input(self) -> None:
        self.respond_with()
        status, out, _ = self.run_("keys", "install", stdin=encode_key(KEY).encode() + b"\n")
        assert (status, out) == (0, "done by all 2 nodes\n")
        assert self.node.membership.key_changes == [("install", KEY, 0)]

    def test_a_key_may_come_through_powershell(self) -> None:
        """PowerShell writes UTF-16 with a byte order mark."""
        self.respond_with()
        assert self.run_("keys", "install", stdin=f"# new\r\n{encode_key(KEY)}\r\n".encode("utf-16"))[0] == 0
        assert self.node.membership.key_changes == [("install", KEY, 0)]

    def test_a_key_comes_from_a_private_file(self) -> None:
        self.respond_with()
        with TemporaryDirectory() as directory:
            path = Path(directory) / "key"
            path.write_text(encode_key(KEY))
            path.chmod(0o644)
            assert "chmod 600" in self.usage("keys", "use", "--key-file", str(path))
            path.chmod(0o600)
            assert self.run_("keys", "use", "--key-file", str(path))[0] == 0
            self.asked.clear()
            path.write_text(f"{encode_key(KEY)}\n{encode_key(KEY[::-1])}\n")
            err = self.usage("keys", "remove", "--key-file", str(path))
        assert "2 keys" in err
        assert encode_key(KEY) not in err
        assert self.node.membership.key_changes == [("use", KEY, 0)]

    def test_a_key_is_never_an_argument(self) -> None:
        self.usage("keys", "install", encode_key(KEY))
        assert "almost-a-key" not in self.usage("keys", "install", stdin=b"almost-a-key")
        self.usage("keys", "list", "--key-file", "/etc/key")

    def test_keys_are_listed_by_fingerprint(self) -> None:
        self.respond_with(keys={"aa": 2, "bb": 1}, primary_keys={"aa": 2})
        status, out, _ = self.run_("keys", "list")
        assert status == 0
        assert [line.split() for line in out.splitlines()[1:]] == [["aa", "2", "2"], ["bb", "1", "0"]]

    def test_primary_keys_are_unknown_if_an_agent_omits_them(self) -> None:
        """Print "unknown" beside `--engine agent`: zero would mean that nobody encrypts."""
        self.respond_with(keys={"aa": 2, "bb": 1}, primary_keys={})
        _, out, _ = self.run_("keys", "list")
        assert [line.split() for line in out.splitlines()[1:]] == [
            ["aa", "2", "unknown"],
            ["bb", "1", "unknown"],
        ]

    def test_members_that_refused_are_an_error(self) -> None:
        self.respond_with(errors=2, messages={"n2": "no", "n3": "not\nI"})
        status, out, err = self.run_("keys", "remove", "--force", "--json", stdin=encode_key(KEY).encode())
        assert (status, json.loads(out)["messages"]) == (1, {"n2": "no", "n3": "not\nI"})
        assert err.splitlines()[:2] == ["n2: no", r"n3: not\nI"]
        assert err.splitlines()[2].startswith("onevalue: 409 2 of 2 members refused")

    def test_too_few_responses_are_a_definite_error(self) -> None:
        """Trust the node's own status 504, and not that of a proxy."""
        self.respond_with(answers=1)
        status, _, err = self.run_("keys", "use", stdin=encode_key(KEY).encode())
        assert (status, err.startswith("onevalue: 504 only 1 of 2 members")) == (1, True)
        self.script = {"POST /v1/keys/use": [Response(504, None, b"<html>")]}
        status, _, err = self.run_("keys", "use", stdin=encode_key(KEY).encode())
        assert (status, "unknown whether all nodes applied" in err) == (5, True)

    def test_the_advice_names_the_force_option(self) -> None:
        self.node.membership.set_members(make_member("n1"), make_member("n3", status=Status.FAILED))
        status, _, err = self.run_("keys", "remove", stdin=encode_key(KEY).encode())
        assert (status, "--force" in err, '"force"' in err) == (1, True, False)

    def test_several_keys_are_rejected(self) -> None:
        one, other = encode_key(KEY), encode_key(KEY[::-1])
        check_wording(self.usage("keys", "install", stdin=f"{one}\n{other}\n".encode()))
        assert "more than" in self.usage("keys", "install", stdin=b"#" * 20_000)
        self.usage("keys", "install", stdin=b"\xff")
        self.respond_with()
        assert self.run_("keys", "install", stdin=f"# new\n\n{one}\n\n".encode())[0] == 0
        assert self.node.membership.key_changes == [("install", KEY, 0)]
