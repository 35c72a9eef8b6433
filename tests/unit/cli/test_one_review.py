"""One table of edits gets the same findings through `set`, `flag`, `apply`, the page and HTTP."""

import json
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.cli.command_in_memory import CommandTestCase
from tests.support.features.page_node import JSON, PageNode
from tests.support.flags.edit_table import DOCUMENT, EDITS
from tests.support.flags.examples import on_for


def codes_in(response):
    return {finding["code"] for finding in response["findings"]}


def levels_in(response):
    return {(finding["code"], finding["level"]) for finding in response["findings"]}


class ReviewTests(CommandTestCase):
    def setUp(self):
        super().setUp()
        self.directory = Path(self.enterContext(TemporaryDirectory()))
        self.node = PageNode(DOCUMENT, options=["--ofrep"]).start_features()

    def dry_run(self, edit):
        return self.node.request("PUT", "/v1/value/dry-run", json.dumps(edit.result).encode(), JSON).json

    def test_http(self):
        for edit in EDITS:
            response = self.dry_run(edit)
            assert codes_in(response) == {*edit.codes}, edit
            preview = self.node.preview("review", ".", json.dumps(edit.result)).json
            assert levels_in(response) == levels_in(preview), edit

    def test_the_page(self):
        for edit in EDITS:
            previews = [self.node.preview("review", ".", json.dumps(edit.result)).json]
            if edit.value is not None:  # the button for a removal also removes exceptions
                previews.append(self.node.preview("set", f".shop.{edit.key}", json.dumps(edit.value)).json)
            for preview in previews:
                assert codes_in(preview) == {*edit.codes}, edit
                remarks = [finding["text"] for finding in preview["findings"] if finding["level"] != "effect"]
                assert preview["warnings"] == remarks, edit

    def test_apply_and_flag(self):
        for edit in EDITS:
            commands = edit.commands(self.directory)
            for name, further_codes in (("apply", ()), ("flag", edit.of_flag)):
                if name in commands:
                    status, out, err = self.run_(*commands[name], "--dry-run", "--json", "--warnings-as-errors")
                    assert status == (name in edit.fails), (edit, err)
                    assert codes_in(json.loads(out)) == {*edit.codes, *further_codes}, edit

    def test_set(self):
        """It prints no codes, so this compares the texts."""
        for edit in EDITS:
            self.node = PageNode(DOCUMENT).start_features()
            remarks = [finding["text"] for finding in self.dry_run(edit)["findings"] if finding["level"] != "effect"]
            command = edit.commands(self.directory)["set"]
            status, _, err = self.run_(*command, "--warnings-as-errors")
            assert status == ("set" in edit.fails), edit
            if status:
                err = self.run_(*command)[2]
            if "mass_removal" in edit.codes or (edit.key, edit.value) == ("checkout", "off"):
                assert self.node.value == DOCUMENT
                err += self.run_(*command, "--yes")[2]
            assert self.node.value == edit.result
            for remark in remarks:
                assert err.count(remark) == 1, edit

    def test_only_a_typed_command_asks_before_a_switch_becomes_a_string(self):
        self.node.write("PATCH", {"shop": {"checkout": True}})
        assert self.at_terminal("set", '.shop.checkout="off"', types="n\n")[0] == 1
        self.is_in_script = True
        assert self.at_terminal("set", '.shop.checkout="off"', types="n\n")[0] == 0
        assert self.at_terminal("set", "{}", types="n\n")[0] == 1

    def test_the_first_commit_of_a_flag_does_not_launch_it_past_its_rules(self):
        file = self.directory / "prod.json"
        base = self.directory / "base.json"
        file.write_text(json.dumps({**DOCUMENT, "nav": on_for(percent=100, rules={"staff": {"team": "ours"}})}))
        base.write_text(json.dumps(DOCUMENT))
        command = ("apply", str(file), "--dry-run", "--warnings-as-errors")
        status, _, err = self.run_(*command, "--base", str(base))
        assert status == 1
        assert "whatever the rules say" in err
        assert self.run_(*command, "--base", str(base), "--yes")[0] == 0
        assert self.run_(*command, "--base", str(file), "--overwrite", ".nav")[0] == 0
        assert self.run_(*command)[0] == 0
