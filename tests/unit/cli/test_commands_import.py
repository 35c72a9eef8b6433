"""`onevalue import`, and what other commands make of its input and its output."""

import json
import shlex
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

import pytest

from onevalue import FixedFlags
from onevalue.document.values import ITEMS_MAX, VALUE_SIZE_DEFAULT
from onevalue.errors import InputError
from tests.support.cli.prompts import PromptTestCase
from tests.support.flags.imports import launchdarkly, unleash
from tests.support.flags.imports.comparison import value_in_yaml
from tests.support.flags.imports.launchdarkly import clause, environment, flag, rollout, rule, target
from tests.support.flags.imports.typical import ON, PRO, TYPICAL
from tests.support.golden import check_wording

EXACT = environment({"nav": flag(rule(ON, PRO), default=rollout({0: 10, 1: 90}))})
UNLEASH = unleash.environment({"nav": unleash.feature()})


class ImportTestCase(PromptTestCase):
    def setUp(self):
        super().setUp()
        self.directory = Path(self.enterContext(TemporaryDirectory()))
        self.asked.clear()

    def file(self, name, text, encoding="utf-8"):
        (self.directory / name).write_text(text, encoding)
        return str(self.directory / name)

    def import_(self, data, *options, service="launchdarkly"):
        return self.run_("import", service, self.file("source.json", json.dumps(data)), *options)


class CommandTests(ImportTestCase):
    def test_an_exact_import_is_status_0_and_contacts_nothing(self):
        status, out, err = self.import_(EXACT, "--at", ".shop")
        assert status == 0
        assert self.asked == []
        check_wording(out)
        check_wording(err)

    def test_an_inexact_flag_is_named_twice_and_the_status_is_1(self):
        status, out, err = self.import_(environment({"nav": flag(rule(ON, clause("email", "matches", "^a")))}))
        assert status == 1
        note = err.splitlines()[0].removeprefix("nav: ")
        assert f"# {note}\nnav:\n" in out
        check_wording(err)

    def test_typical_flags_pass_check_without_a_warning(self):
        path = self.file("flags.yaml", self.import_(TYPICAL, "--at", ".shop")[1])
        assert self.run_("check", path, "--warnings-as-errors") == (0, f"{path} is valid\n", "")

    def test_files_from_windows_and_standard_input_give_the_same_flags(self):
        text = json.dumps(environment({"nav": flag(targets=[target(0, "zoë")])}), ensure_ascii=False, indent=2)
        expected = self.run_("import", "launchdarkly", "-", stdin=text.encode())
        assert "zoë" in expected[1]
        for encoding in ("utf-8-sig", "utf-16"):
            path = self.file("source.json", text.replace("\n", "\r\n"), encoding)
            assert self.run_("import", "launchdarkly", path) == expected

    def test_another_file_prints_nothing_and_names_a_remedy(self):
        for data in (UNLEASH, {"items": []}, {"flags": {"nav": {"state": "ENABLED"}}}, {"flags": {}}, []):
            status, out, err = self.import_(data)
            assert (status, out) == (2, "")
            check_wording(err)

    def test_a_file_that_is_cut_off_names_its_line(self):
        status, out, err = self.run_("import", "unleash", self.file("source.json", '{\n"features": ['))
        assert (status, out) == (2, "")
        assert "line 2" in err

    def test_a_missing_file_is_status_2(self):
        assert self.run_("import", "unleash", str(self.directory / "missing.json"))[:2] == (2, "")

    def test_flags_for_browsers_stay_private_and_share_one_line(self):
        sources = {
            "app": {"clientSideAvailability": {"usingMobileKey": True, "usingEnvironmentId": False}},
            "old": {"clientSide": True},
            "server": {"clientSideAvailability": {"usingMobileKey": False, "usingEnvironmentId": False}},
            "web": {"clientSideAvailability": {"usingMobileKey": False, "usingEnvironmentId": True}},
        }
        status, out, err = self.import_(environment({key: flag() | fields for key, fields in sources.items()}))
        assert status == 0
        assert "browser_flags" not in value_in_yaml(out)
        assert out.count("browser_flags") == 3
        check_wording(err)

    def test_a_key_with_a_dot_gets_its_spelling_for_commands(self):
        sources = {
            "launchdarkly": environment({"nav.v2": flag()}),
            "unleash": unleash.environment({"nav.v2": unleash.feature()}),
        }
        for service, data in sources.items():
            _, out, err = self.import_(data, "--at", ".shop", service=service)
            spelling = shlex.split(err.splitlines()[0])[-1]
            assert self.run_("flag", spelling, "--user", "ann", "--file", self.file("flags.yaml", out))[0] == 0

    def test_a_group_that_cannot_have_flags_is_a_usage_error(self):
        check_wording(self.usage("import", "unleash", "source.json", "--at", ".shop.segments"))

    def test_flags_that_no_node_accepts_are_status_1(self):
        users = (f"{number:0100}" for number in range(ITEMS_MAX // 8))
        status, _, err = self.import_(environment({"nav": flag(targets=[target(0, *users)])}))
        assert status == 1
        check_wording(err)


class UnconvertedTests(ImportTestCase):
    def unconverted_files(self):
        for service, data in [
            ("launchdarkly", EXACT),
            ("launchdarkly", EXACT | {"padding": "x" * 3 * VALUE_SIZE_DEFAULT}),
            ("unleash", UNLEASH),
            ("unleash", unleash.as_tables(UNLEASH)),
        ]:
            yield self.file("source.json", json.dumps(data)), f"onevalue import {service} "

    def test_each_command_refuses_the_file_and_names_the_import(self):
        before = self.value
        for path, remedy in self.unconverted_files():
            for expected, *words in [
                (1, "check", path),
                (1, "flag", "--file", path),
                (1, "set", f"@{path}", "--yes"),
                (2, "apply", path),
                (2, "diff", path),
            ]:
                status, out, err = self.run_(*words)
                assert (status, out) == (expected, ""), words
                assert remedy in err
        assert self.value == before

    def test_so_does_the_client(self):
        for path, remedy in self.unconverted_files():
            with pytest.raises(InputError, match=remedy):
                FixedFlags.from_file(path)

    def test_it_may_be_the_base_of_the_job_that_removes_it(self):
        base = self.file("applied.json", json.dumps(UNLEASH))
        assert self.run_("apply", self.file("flags.yaml", "nav: true"), "--base", base, "--prune")[0] == 0

    def test_our_own_keys_may_be_called_flags_and_features(self):
        document = {"flags": {"nav": True}, "features": [{"name": "nav", "enabled": True}]}
        assert self.run_("check", self.file("flags.json", json.dumps(document)))[0] == 0


class SecondImportTests(ImportTestCase):
    """As in docs/guides/moving.md."""

    def setUp(self):
        super().setUp()
        self.applied = "{}"

    def deploy(self, data, service="launchdarkly", *options):
        text = self.import_(data, "--at", ".shop", service=service)[1]
        base = self.file("applied.yaml", self.applied)
        status, _, err = self.run_("apply", self.file("flags.yaml", text), "--base", base, "--prune", *options)
        assert status == 0, err
        self.applied = text

    def test_a_kill_in_between_stays_although_the_source_has_changed_the_flag(self):
        self.deploy(EXACT)
        assert self.run_("flag", ".shop.nav", "off")[0] == 0
        self.deploy(environment({"nav": flag(default=0), "sale": flag(default=0)}))
        assert self.value["shop"]["nav"] == {"enabled": False, "enabled_for": {"percent": 100}}
        assert self.value["shop"]["sale"]["enabled"] is True

    def test_so_does_the_kill_of_a_flag_from_unleash(self):
        self.deploy(unleash.environment({"nav": unleash.feature(unleash.rollout(10))}), "unleash")
        assert self.run_("flag", ".shop.nav", "off")[0] == 0
        self.deploy(UNLEASH, "unleash")
        assert self.value["shop"]["nav"] == {"enabled": False, "enabled_for": {"percent": 100}}

    def test_values_with_null_reach_the_node(self):
        self.deploy(environment({"nav": flag(values=[{"limit": None}, {"limit": 1}])}))
        assert self.value["shop"]["nav"]["split"]["values"]["variation_1"] == {"limit": None}

    def test_the_cluster_follows_any_change_of_the_source(self):
        for service, generator in (("launchdarkly", launchdarkly), ("unleash", unleash)):
            for seed in (0, 1, 0):
                self.deploy(generator.random_environment(Random(seed), 15), service, "--yes")  # most keys are removed
                assert self.value["shop"] == value_in_yaml(self.applied)["shop"]
