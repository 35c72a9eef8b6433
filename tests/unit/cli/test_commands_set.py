"""Test `onevalue set`: the request, its conditions, and the exit statuses."""

import json

from onevalue.client.plans import Lost
from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.store.state import State
from tests.support.cli.command_in_memory import URL, CommandTestCase, json_response
from tests.support.client.scripted_node import state_json
from tests.support.golden import check_wording
from tests.support.web.node import WebNode

TAG = "4-0123456789abcdef"


class SetTests(CommandTestCase):
    def test_a_pipe_gets_the_tag_and_standard_error_gets_what_a_terminal_shows(self) -> None:
        for words, shown in (
            (("flag", ".checkout", "off"), "written\n    .checkout: true -> false\n"),
            (("set", ".percent=25"), "written\n    .percent: 10 -> 25\n"),
            (("set", '{"checkout": true, "percent": 25}'), "written\n    .percent: 10 -> 25\n"),
        ):
            self.node.put(b'{"checkout": true, "percent": 10}')
            assert self.at_terminal(*words) == (0, shown, "")
            self.node.put(b'{"checkout": true, "percent": 10}')
            assert self.run_(*words) == (0, f"{self.node.store.current.tag}\n", shown)

    def test_json_has_no_summary(self) -> None:
        assert self.run_("set", "44", "--json")[2] == ""

    def test_set_writes_json_and_prints_the_tag(self) -> None:
        status, out, err = self.run_("set", "-43")
        assert (status, out, err) == (0, self.node.store.current.tag + "\n", "-43 (was 42)\n")
        assert (self.node.store.current.value, self.node.store.current.generation) == (-43, 5)
        status, out, _ = self.run_("set", "44", "--json")
        assert (status, json.loads(out)["value"], json.loads(out)["tag"]) == (0, 44, self.node.store.current.tag)

    def test_all_input_sources_are_accepted(self) -> None:
        ways: list[tuple[list[str], Value]] = [
            (['{"a": [1, "é"]}'], {"a": [1, "é"]}),
            (["--string", '"quoted"'], '"quoted"'),
            (["-"], "from stdin"),
            (["--stdin"], "from stdin"),
            (["--", "-1e3"], -1000.0),
            (["-1e3"], -1000.0),
            (["-1.5e3"], -1500.0),
            (["-2E-2", "--ack", "2"], -0.02),
            (["--string", "-1e3"], "-1e3"),
        ]
        for arguments, body in ways:
            self.asked.clear()
            self.script = {"PUT /v1/value": [json_response(200, state_json(5, body))]}
            assert self.run_("set", *arguments, stdin=b'"from stdin"\n')[0] == 0, arguments
            [request] = [request for _, request, _ in self.asked if request.method != "GET"]
            assert json.loads(request.body or b"") == body

    def test_invalid_json_is_a_usage_error(self) -> None:
        check_wording(self.usage("set", "-", stdin=b'"\xff"'))
        self.usage("set")
        self.usage("set", "1", "--string", "x")
        self.usage("set", "1", "--ack-timeout", "1")

    def test_the_value_is_sent_as_canonical_json(self) -> None:
        inputs = {
            '{"b":1,\n "a":1.0}': '{"a":1.0,"b":1}',
            "1E2": "100.0",
            '"\\u00e9"': '"é"',
            " 7 ": "7",
            "12345678901234567": "12345678901234567",
        }
        for text, sent in inputs.items():
            for arguments, stdin in [([text], b""), (["-"], text.encode())]:
                self.asked.clear()
                assert self.run_("set", *arguments, "--yes", stdin=stdin)[0] == 0
                assert self.asked[1][1].body == sent.encode()
        self.asked.clear()
        check_wording(self.usage("set", "--stdin", stdin=b'{"a":1,"a":2}'))
        check_wording(self.run_("set", '{"a":1,"a":2}')[2])
        assert self.run_("set", "1e400")[0] == 2

    def test_invalid_utf_8_is_a_usage_error(self) -> None:
        for arguments in [["--string", "a\udcff"], ['"\udcff"']]:
            check_wording(self.usage("set", *arguments))

    def test_out_of_range_input_is_a_usage_error(self) -> None:
        for option, wrong in [
            *[(option, each) for option in ("--if-match", "--if-none-match") for each in ("é", "4-x", "", "a\nb")],
            *[("--ack", each) for each in ("x", "0", "-1", "10001", "Most", "٣")],
            *[("--ack-timeout", each) for each in ("99", "0", "0.0001", "x", "nan")],
        ]:
            more = ["--ack", "2"] if option == "--ack-timeout" else []
            assert f"argument {option}: " in self.usage("set", "1", *more, f"{option}={wrong}"), (option, wrong)
        assert "argument --from-history: " in self.usage("set", "--from-history", "4-x")

    def test_a_condition_that_fails_is_status_3(self) -> None:
        tag = self.node.store.current.tag
        assert self.run_("set", "43", "--if-match", f'"{tag}"')[0] == 0
        status, out, err = self.run_("set", "44", "--if-match", tag)
        assert (status, out) == (3, "")
        assert err.startswith("onevalue: 412 the state is ")
        status, out, _ = self.run_("set", "44", "--if-match", tag, "--json")
        assert (status, json.loads(out)["current"]["value"]) == (3, 43)

    def test_conditions_are_sent_as_tags(self) -> None:
        for arguments, name, sent in [
            (["--if-match", "*"], "If-Match", "*"),
            (["--if-none-match", TAG], "If-None-Match", f'"{TAG}"'),
        ]:
            self.asked.clear()
            self.run_("set", "1", *arguments)
            assert self.asked[1][1].headers[name] == sent

    def test_ack_is_sent(self) -> None:
        written, winner = state_json(5, 1), state_json(5, 2)
        for outcome, status, shown in [
            (json_response(200, {**written, "acks": {"needed": 2, "held": 2}}), 0, "acks"),
            (
                json_response(504, {"detail": "too few", "acks": {"needed": 2, "held": 1}, "written": written}),
                4,
                "written",
            ),
            (json_response(409, {"detail": "lost", "winner": winner, "written": written}), 3, "winner"),
        ]:
            self.asked.clear()
            self.script = {"PUT /v1/value": [outcome]}
            ended, out, _ = self.run_("set", "1", "--ack", "majority", "--ack-timeout", "7", "--timeout", "3", "--json")
            _, request, timeout_s = self.asked[1]
            assert (ended, shown in json.loads(out)) == (status, True)
            assert request.path.startswith("/v1/value?ack=majority&timeout=7.0&")
            assert timeout_s == 10.0

    def test_hosts_that_did_not_acknowledge_are_named(self) -> None:
        self.add_responding_members(n2={"tag": state_json(3, 1)["tag"]})
        self.script = {"PUT /v1/value": [json_response(504, {"detail": "1 of 2", "written": state_json(5, 1)})]}
        assert self.run_("set", "1", "--ack", "all") == (4, "", "onevalue: 504 1 of 2 (n2 has an older value)\n")

    def test_a_superseded_write_succeeds_with_a_notice(self) -> None:
        self.script = {"PUT /v1/value": [json_response(200, {**state_json(5, 1), "superseded_by": state_json(6, 2)})]}
        status, out, err = self.run_("set", "1", "--ack", "2")
        assert (status, out) == (0, state_json(5, 1)["tag"] + "\n")
        assert state_json(6, 2)["tag"] in err

    def test_an_unknown_outcome_is_status_5(self) -> None:
        self.script = {"PUT /v1/value": [Lost("reset")]}
        status, out, err = self.run_("set", "1", "--url", f"{URL},{URL}")
        assert (status, out, len(self.asked)) == (5, "", 2)
        assert "reset" in err

    def test_a_conditional_write_is_retried(self) -> None:
        """Repeat a write with a tag, because it makes the same state at the next node."""
        self.script = {"PUT /v1/value": [Lost("reset")]}
        self.node.membership.contact_s = 0.5
        tag = self.node.store.current.tag
        assert self.run_("set", "1", "--if-match", tag, "--url", f"{URL},{URL}")[0] == 0
        assert self.node.store.current.generation == 5
        assert [request.method for _, request, _ in self.asked] == ["GET", "PUT", "PUT", "GET"]

    def test_a_retried_write_still_needs_acknowledgements(self) -> None:
        found = json_response(412, {"detail": "no", "current": state_json(5, 1)})
        tag = self.node.store.current.tag
        for ack, status in [(["--ack", "majority"], 5), (["--ack", "all"], 5), (["--ack", "01"], 0), ([], 0)]:
            self.script = {"PUT /v1/value": [Lost("reset"), found]}
            ended, out, err = self.run_("set", "1", "--if-match", tag, *ack, "--url", f"{URL},{URL}", "--json")
            assert (ended, "was written, but it is unknown whether enough nodes" in err) == (status, status == 5)
            printed = json.loads(out)
            assert (printed["written"] if status else printed)["tag"] == state_json(5, 1)["tag"]

    def test_from_history_restores_a_value(self) -> None:
        history = {
            "earlier": [],
            "history": [{**state_json(4, 42), "source": "set"}, {**state_json(2, 7), "source": "event"}],
        }
        past = history["history"][1]["tag"]
        for arguments, condition in [
            ([], f'"{self.node.store.current.tag}"'),
            (["--force"], "*"),
            (["--if-match", "*"], "*"),
        ]:
            self.asked.clear()
            self.script = {
                "GET /v1/history": [json_response(200, history)],
                "PUT /v1/value": [json_response(200, state_json(5, 7))],
            }
            assert self.run_("set", "--from-history", past, *arguments)[0] == 0
            [put] = [request for _, request, _ in self.asked if request.method == "PUT"]
            assert (put.body, put.headers.get("If-Match")) == (b"7", condition)

    def test_a_tag_that_is_not_in_the_history_is_an_error(self) -> None:
        self.script = {"GET /v1/history": [json_response(200, {"earlier": [], "history": []})]}
        status, _, err = self.run_("set", "--from-history", TAG)
        assert (status, TAG in err, self.node.store.current.generation) == (1, True, 4)


class WarningsAsErrorsTests(CommandTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.node = WebNode(state=State(Generation(1), {"checkout": True, "limit": 5, "nav": {"enabled_for": {}}}))

    def test_a_warning_stops_the_write(self) -> None:
        for words in (
            ["-", "--if-match", "*"],
            [".chekout=false"],
            ['.limit="5"'],
            [".nav=1"],
            ['.sale={"enabled": true, "percent": 5}'],
        ):
            status, out, err = self.run_("set", *words, "--warnings-as-errors", stdin=b"{}")
            assert (status, out, self.node.store.current.generation) == (1, "", 1), words
            assert "nothing was written: there are warnings" in err

    def test_a_new_key_or_an_old_mistake_is_no_warning(self) -> None:
        assert self.run_("set", ".banner=true", "--warnings-as-errors")[0] == 0

    def test_removals_from_one_team_count_beside_the_keys_of_many_others(self) -> None:
        limits = {f"limit_{number}": number for number in range(6)}
        others = {f"switch_{number}": True for number in range(100)}
        self.node = WebNode(state=State(Generation(1), {"limits": limits, "others": others}))
        for generated, removed in (("{}", 6), ('{"limit_0": 0}', 5)):
            status, _, err = self.run_("set", f".limits={generated}", "--warnings-as-errors")
            assert (status, self.node.store.current.generation) == (1, 1)
            assert f"removes {removed} of 6 keys" in err
        assert self.run_("set", ".limits=null", "--warnings-as-errors")[0] == 0

    def test_yes_accepts_removals(self) -> None:
        assert self.run_("set", "{}", "--warnings-as-errors", "--yes")[0] == 0

    def test_a_value_that_cannot_be_read_is_not_taken_for_no_warning(self) -> None:
        self.script = {"GET /v1/value": [json_response(503, {})] * 20}
        assert self.run_("set", "{}", "--warnings-as-errors")[0] == 1
        assert self.node.store.current.generation == 1


class InitialValueTests(CommandTestCase):
    def test_the_first_key_replaces_only_the_default(self) -> None:
        for words in (["set", ".maintenance=false"], ["flag", ".maintenance", "10%"]):
            for initial, is_replaced in ((42, True), (False, False), (None, False), (42.0, False)):
                self.node = WebNode(state=State(Generation(0), initial))
                assert (self.run_(*words)[0] == 0) == is_replaced, (words, initial)

    def test_so_does_a_patch(self) -> None:
        for initial, status in ((42, 200), (False, 409)):
            node = WebNode(state=State(Generation(0), initial))
            assert node.request("PATCH", "/v1/value", b'{"maintenance": false}').status == status
