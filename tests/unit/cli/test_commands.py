"""Test the command `onevalue`: `get`, the options of all verbs, and error messages."""

import io
import json
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

from twisted.trial.unittest import SynchronousTestCase

from onevalue import __version__
from onevalue.cli import main as cli
from onevalue.cli.connection_options import token_in
from onevalue.cli.main import EPILOG, EXITS
from onevalue.cli.subcommand import cell, json_text, table, utc
from onevalue.client.plans import CLOSED, Lost, NotSent
from onevalue.client.responses import Response
from onevalue.document.values import Value
from tests.lab.certificates import Authority
from tests.support.cli.command_in_memory import URL, CommandTestCase, json_response
from tests.support.client.scripted_node import state_json
from tests.support.golden import check_wording


class GetTests(CommandTestCase):
    def test_get_prints_the_value_as_json(self) -> None:
        assert self.run_("get") == (0, "42\n", "")
        status, out, _ = self.run_("get", "--json")
        assert (status, out.count("\n")) == (0, 1)
        printed = json.loads(out)
        assert (printed["value"], printed["generation"], printed["origin"]) == (42, 4, "n2")
        assert printed["tag"] == self.node.store.current.tag

    def test_raw_is_a_string_without_quotes(self) -> None:
        shown: list[tuple[Value, str, str | None]] = [
            ("v1.2 é", '"v1.2 é"', "v1.2 é"),
            ({"a": [1, None]}, '{"a": [1, null]}', None),
        ]
        for value, plain, raw in shown:
            for option, wanted in [([], plain), (["--raw"], raw or plain)]:
                self.script = {"GET /v1/value": [json_response(200, state_json(4, value))]}
                assert self.run_("get", *option) == (0, wanted + "\n", "")

    def test_control_characters_are_escaped_on_a_terminal(self) -> None:
        self.script = {"GET /v1/value": [json_response(200, state_json(4, "a\x1b[2J\nb\u202e\xa0é")) for _ in range(3)]}
        assert self.at_terminal("get", "--raw")[1] == "a\\u001b[2J\nb\\u202e\xa0é\n"
        assert self.run_("get", "--raw")[1] == "a\x1b[2J\nb\u202e\xa0é\n"
        assert self.run_("get")[1] == '"a\\u001b[2J\\nb\\u202e\xa0é"\n'

    def test_an_initial_value_gets_a_warning(self) -> None:
        """Only if the node has had no contact with a peer. Older nodes do not report their last contact."""
        for generation, contact, warns in [
            (0, {"last_contact_s": None}, True),
            (0, {"last_contact_s": 0.5}, False),
            (1, {"last_contact_s": None}, False),
            (0, {}, False),
        ]:
            self.script = {"GET /v1/value": [json_response(200, {**state_json(generation, 42), **contact})]}
            status, out, err = self.run_("get")
            assert (status, out, "--initial" in err) == (0, "42\n", warns), (generation, contact)

    def test_freshness_options_are_sent_to_the_node(self) -> None:
        self.run_("get", "--consistent")
        assert self.asked.pop()[1].path == "/v1/value?consistent=yes"
        self.run_("get", "--max-stale", "2.5", "--min-generation", "3", "--wait", "4", "--timeout", "1")
        [(_, request, timeout_s)] = self.asked
        assert request.path == "/v1/value?max_stale=2.5&min_generation=3&wait=4"
        assert timeout_s == 5.0

    def test_an_out_of_range_option_is_a_usage_error(self) -> None:
        for wrong in ["--wait=100", "--wait=0", "--max-stale=1e10", "--min-generation=-1", "--min-generation=x"]:
            assert f"argument {wrong.partition('=')[0]}: " in self.usage("get", wrong)


class ConnectionOptionTests(CommandTestCase):
    def test_urls_come_from_options_or_the_environment(self) -> None:
        for environ, arguments, urls in [
            ({}, [], [URL]),
            ({"ONEVALUE_URL": "http://a,https://b:1"}, [], ["http://a", "https://b:1"]),
            (
                {"ONEVALUE_URL": "http://a"},
                ["--url", "http://b, http://c", "--url", "http://d/"],
                ["http://b", "http://c", "http://d/"],
            ),
            ({"ONEVALUE_URL": "a,b:81"}, [], ["http://a:8080", "http://b:81"]),
            ({}, ["--url", "::1,[::1],[::1]:81"], ["http://[::1]:8080", "http://[::1]:8080", "http://[::1]:81"]),
        ]:
            self.asked.clear()
            self.script = {"GET /v1/value": [NotSent("refused")] * 3}
            self.environ = environ
            status, _, err = self.run_("get", *arguments)
            assert (status, [url for url, _, _ in self.asked]) == (1, urls)
            assert all(url in err for url in urls)

    def test_stray_quotes_and_whitespace_are_stripped(self) -> None:
        self.environ = {"ONEVALUE_URL": '"a:81"\r', "ONEVALUE_TOKEN": "'write eee'\n"}
        self.script = {"GET /v1/value": [json_response(200, state_json(4, 1))]}
        assert self.run_("get", "--timeout", "1500ms")[0] == 0
        [(url, request, timeout_s)] = self.asked
        assert (url, request.headers["Authorization"], timeout_s) == ("http://a:81", "Bearer eee", 1.5)

    def test_a_url_without_a_port_gets_a_hint(self) -> None:
        self.script = {"GET /v1/value": [NotSent("refused")] * 2}
        check_wording(self.run_("get", "--url", "http://a")[2])
        assert "port 80" not in self.run_("get", "--url", "http://a:81")[2]
        self.script = {"GET /v1/value": [NotSent("timed out")]}
        check_wording(self.run_("get", "--url", "https://a:8080")[2])

    def test_a_proxy_that_hangs_up_gets_a_hint(self) -> None:
        for url in ("https://a:8080", "http://a:8080"):
            self.script = {"GET /v1/value": [Lost(CLOSED)] * 2}
            check_wording(self.run_("get", "--url", url)[2])

    def test_a_default_node_that_hangs_up_may_have_a_certificate(self) -> None:
        self.script = {"GET /v1/value": [Lost(CLOSED)] * 2}
        _, _, err = self.run_("get")
        assert "https://" in err
        assert "Start a node" not in err

    def test_an_invalid_url_is_a_usage_error(self) -> None:
        for url in [
            "a/b",
            "a:b",
            "u:p@a",
            "ftp://a",
            "http://",
            "http://a:b",
            "http://u:p@a",
            "http://a/?x=1",
            ",",
            "http://a|b c:d",
        ]:
            assert "--url" in self.usage("get", "--url", url)

    def test_the_token_is_sent(self) -> None:
        with TemporaryDirectory() as directory:
            path = Path(directory) / "tokens"
            path.write_text("# ours\n\nread rrr\nwrite www\n")
            path.chmod(0o644)
            assert "chmod 600" in self.usage("get", "--token-file", str(path))
            path.chmod(0o600)
            for arguments, token in [
                (["get"], "eee"),
                (["get", "--token-file", str(path)], "rrr"),
                (["set", "1", "--token-file", str(path)], "www"),
            ]:
                self.asked.clear()
                self.environ["ONEVALUE_TOKEN"] = "eee"
                self.run_(*arguments)
                assert self.asked[0][1].headers["Authorization"] == f"Bearer {token}"
            self.asked.clear()
            path.write_text("read rrr\n")
            assert "write TOKEN" in self.usage("set", "1", "--token-file", str(path))
            assert "set ONEVALUE_TOKEN" in self.usage("get", "--token", "a-token")
        self.environ["ONEVALUE_TOKEN"] = "a\nb"
        self.usage("get")
        assert token_in("bare\nwrite w", writes=True) == "bare"
        assert token_in("sha256:00\nwrite sha256:00 ann\nwrite w", writes=True) == "w"

    def test_a_401_says_how_to_pass_a_token(self) -> None:
        self.script["GET /v1/value"] = [json_response(401, {"detail": "this needs a token"})]
        message = "onevalue: 401 this needs a token (here: ONEVALUE_TOKEN or --token-file)\n"
        assert self.run_("get") == (1, "", message)

    def test_an_unreachable_default_node_gets_a_hint(self) -> None:
        advice = ". Set ONEVALUE_URL to your cluster's nodes, or pass --url. To start a new, empty node: onevalue run"
        for arguments, hint in ((), advice), (("--url", URL), ""):
            self.script["GET /v1/value"] = [NotSent("Connection refused")]
            assert self.run_("get", *arguments) == (1, "", f"onevalue: {URL}: Connection refused{hint}\n")

    def test_a_503_gets_no_hint_to_start_a_node(self) -> None:
        self.script["GET /v1/value"] = [json_response(503, {"detail": "the disk is full"})]
        assert self.run_("get") == (1, "", f"onevalue: {URL}: 503 the disk is full\n")

    def test_the_ca_file_is_validated_first(self) -> None:
        self.script = {"GET /v1/value": [NotSent("refused")]}
        with TemporaryDirectory() as directory:
            path = Path(directory) / "ca.pem"
            path.write_text("no certificate")
            check_wording(self.usage("get", "--ca-file", str(path)), path)
            assert f"{path}.not cannot be read" in self.usage("get", "--ca-file", f"{path}.not")
            self.environ["ONEVALUE_CA_FILE"] = str(path)
            assert str(path) in self.usage("get", "--url", "https://a")
            assert self.run_("get", "--url", "http://a")[0] == 1
            self.environ["ONEVALUE_CA_FILE"] = str(Authority.new(Path(directory)).file)
            self.run_("get", "--url", "https://a")
            assert self.ca_files == [None, self.environ["ONEVALUE_CA_FILE"]]
            self.environ["HOME"] = directory  # a shell leaves the ~ in --ca-file=~/ca.pem
            path.write_bytes(Path(self.environ["ONEVALUE_CA_FILE"]).read_bytes())
            assert self.run_("get", "--ca-file=~/ca.pem")[0] == 0
            assert self.ca_files[-1] == str(path)

    def test_output_that_cannot_be_written_is_an_error(self) -> None:
        for error, message in [
            (OSError(28, "No space left on device"), "onevalue: standard output: No space left on device\n"),
            (BrokenPipeError(32, "Broken pipe"), ""),
        ]:
            assert self.run_("get", out=FullOutput(error)) == (1, "42\n", message)

    def test_the_help_lists_the_exit_statuses(self) -> None:
        status, out, _ = self.run_("--help")
        assert (status, EXITS in out, all(verb in out for verb in cli.SUBCOMMANDS)) == (0, True, True)
        for verb in cli.SUBCOMMANDS:
            if verb == cli.RUN:
                continue
            status, out, _ = self.run_(verb, "--help")
            assert self.run_("help", verb)[1] == out
            intro, usage, _ = out.partition(f"\nusage: onevalue {verb} ")
            assert (status, bool(usage), out.endswith(EPILOG)) == (0, True, True)
            assert f"\n  onevalue {verb}" in intro
            assert ("--url" in out) == (verb not in {"simulate", "init", "completion", "check", "import", "version"})
        assert self.run_() == self.run_("help") == self.run_("--help")

    def test_a_usage_error_has_two_lines(self) -> None:
        for words in (["gte"], ["get", "--rwa"], ["run", "--jion", "a"], ["run", "--profile", "x"]):
            status, out, err = self.run_(*words)
            first, second = err.splitlines()
            assert (status, out, "help" in second) == (2, "", True)
            check_wording(first)

    def test_missing_dependencies_get_an_install_hint(self) -> None:
        for verb in (cli.RUN, "simulate"):
            with patch.dict(sys.modules, {"twisted.logger": None}):
                sys.modules.pop(cli.SUBCOMMANDS[verb][0], None)  # another test may have loaded it
                status, out, err = self.run_(verb)
            assert (status, out) == (1, "")
            assert f"{sys.executable} -m pip install onevalue" in err

    def test_version(self) -> None:
        assert self.run_("version") == self.run_("--version") == (0, f"onevalue {__version__}\n", "")

    def test_an_invalid_response_is_an_error(self) -> None:
        for verb, path in [("get", "value"), ("members", "members"), ("history", "history"), ("status", "status")]:
            for body in [b"", b"[]", b"<html>"]:
                self.script = {f"GET /v1/{path}": [Response(200, None, body)]}
                status, out, err = self.run_(verb)
                assert (status, out, err.startswith("onevalue: invalid response")) == (1, "", True), (verb, body, err)


class FullOutput(io.StringIO):
    def __init__(self, error: OSError) -> None:
        super().__init__()
        self._error = error

    def flush(self) -> None:
        raise self._error


class TableTests(SynchronousTestCase):
    def test_columns_are_aligned(self) -> None:
        assert table(("A", "B"), [("long", "x"), ("y", "")]) == "A     B\nlong  x\ny\n"

    def test_cells_are_readable(self) -> None:
        cells = [None, True, 0.5, "a\nb", {"a": 1, "b": [2, "c"]}, 7]
        assert [cell(each) for each in cells] == ["-", "yes", "0.500", r"a\nb", "a 1, b 2, c", "7"]
        assert (utc(0.0), utc(1e300), utc(1.0)) == ("-", "-", "1970-01-01T00:00:01Z")

    def test_json_escapes_only_unsafe_characters(self) -> None:
        assert json_text("é") == '"é"'
        for text in ["\x9b2J", "\ud800", "\u202e"]:
            assert json_text(text).isascii()
            assert json.loads(json_text(text)) == text
