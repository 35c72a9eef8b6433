"""A file's flags without a node: `flag --file`, `check --flags-file` and `FixedFlags.from_file` agree."""

import json
import sys
import unittest
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import pytest
from openfeature.contrib.tools.flagd.core import FlagdCore
from openfeature.evaluation_context import EvaluationContext

from onevalue import FixedFlags
from onevalue.errors import InputError
from tests.support.cli.command_in_memory import CommandTestCase
from tests.support.golden import check_wording

FLAGS = """\
shop:
  checkout: false
  nav: {enabled: true, enabled_for: {percent: 50%, segments: [staff]}, schedule: {"2020-01-01T09:00Z": 100}}
  segments: {staff: {users: [ann]}}
"""
USERS = ["ann", *(f"user-{number}" for number in range(8))]


class FileTests(CommandTestCase):
    def setUp(self):
        super().setUp()
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.file = Path(directory.name, "flags.yaml")
        self.file.write_text(FLAGS)
        self.export = self.file.with_name("flags.json")

    def exchange(self, url, *_):
        raise AssertionError(f"{url} was contacted")

    def flag(self, *words):
        return self.run_("flag", *words, "--file", str(self.file))

    def test_all_three_give_each_user_the_same(self):
        assert self.run_("check", str(self.file), "--flags-file", str(self.export))[0] == 0
        flagd = FlagdCore()
        flagd.set_flags(self.export.read_text())
        fixed = FixedFlags.from_file(self.file)
        results = {user: fixed.enabled("shop.nav", user) for user in USERS}
        assert set(results.values()) == {True, False}
        for user, result in results.items():
            assert json.loads(self.flag(".shop.nav", "--user", user, "--json")[1])["value"] is result
            assert flagd.resolve_boolean_value("shop.nav", not result, EvaluationContext(user)).value is result

    def test_the_command_lists_and_describes_the_flags(self):
        printed = [self.flag(*words) for words in ((), (".shop.nav",), (".shop.nav", "--user", "ann"))]
        assert {status for status, _, _ in printed} == {0}
        check_wording("".join(out + err for _, out, err in printed))
        assert [flag["name"] for flag in json.loads(self.flag("--json")[1])["flags"]] == ["shop.checkout", "shop.nav"]

    def test_a_missing_flag_is_an_error(self):
        assert self.flag(".shop.typo", "--user", "ann")[0] == 1

    def test_a_change_of_a_file_is_refused(self):
        for change in ("off", "10%", "1%,10%"):
            assert self.flag(".shop.nav", change)[0] == 2

    def test_a_failed_check_writes_no_flags_file(self):
        self.file.write_text(FLAGS.replace("segments: [staff]", "segments: [stuff]"))
        assert self.run_("check", str(self.file), "--flags-file", str(self.export), "--warnings-as-errors")[0] == 1
        assert not self.export.exists()

    def test_the_flags_file_has_no_keys_of_segments(self):
        self.file.write_text(FLAGS.replace("{users: [ann]}", "{plan: [pro]}, unused: {users: [ann]}") + "hosts: [a]")
        assert self.run_("check", str(self.file), "--flags-file", str(self.export))[0] == 0
        names = json.loads(self.export.read_text())["flags"].keys()
        assert names == {"hosts", "shop", "shop.checkout", "shop.nav", "shop.segments"}

    def test_the_flags_file_never_replaces_its_source(self):
        assert self.run_("check", str(self.file), "--flags-file", str(self.file))[0] == 1
        assert self.file.read_text() == FLAGS

    def test_an_invalid_file_is_an_error_with_its_line(self):
        self.file.write_text("shop:\n  nav: [\n")
        with pytest.raises(InputError, match=r"flags\.yaml, line 3"):
            FixedFlags.from_file(self.file)

    def test_a_mistake_in_a_flag_is_logged(self):
        self.file.write_text(FLAGS.replace("50%", '"50"'))
        with unittest.TestCase().assertLogs("onevalue", "WARNING") as logs:
            FixedFlags.from_file(self.file)
        assert "percent" in logs.output[0]

    def test_without_the_parser_of_yaml_the_error_names_the_extra(self):
        self.enterContext(patch.dict(sys.modules, {"onevalue.document.formats.from_yaml": None}))
        with pytest.raises(InputError, match=r"onevalue-client\[yaml\]"):
            FixedFlags.from_file(self.file)
