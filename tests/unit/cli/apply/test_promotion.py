"""Public flags in git and on the page, and the promotion of one flag from staging."""

import json
import shlex
from itertools import combinations, product
from unittest.mock import patch

from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli.apply.browser_lists import with_merged_lists
from onevalue.cli.apply.plan import Action, Policy, plan, result_of
from onevalue.flags.browser_flags import is_listed
from tests.support.cli.applying import ApplyTestCase
from tests.support.cli.command_in_memory import json_response
from tests.support.golden import check_wording

SUBSETS = [list(names) for count in range(4) for names in combinations("abc", count)]
STAGING = {
    "segments": {"staff": {"users": ["ann"]}},
    "shop": {
        "wallet": {"enabled": True, "enabled_for": {"segments": ["staff"]}},
        "limit": 10,
        "exceptions": {"limit": {"wallet": 500}},
        "unreleased": True,
        "browser_flags": ["wallet", "limit", "unreleased"],
    },
}


def shop(names):
    return {"shop": {"a": True, "b": True, "c": True, "browser_flags": names}}


class MergeTests(SynchronousTestCase):
    def test_a_name_is_public_if_a_side_added_it_or_neither_removed_it(self):
        for base, live, file in product(SUBSETS, repeat=3):
            for stored in (shop(live), shop(dict.fromkeys(live, True)), shop(live) if live else {"shop": {}}):
                steps = with_merged_lists(plan(stored, shop(file), shop(base), Policy()), Policy())
                assert Action.CONFLICT not in {step.action for step in steps}
                for name in "abc":
                    sides = (name in live, name in file)
                    expected = all(sides) if name in base else any(sides)
                    assert is_listed(result_of(stored, steps), ("shop", name)) == expected


class PipelineTests(ApplyTestCase):
    def setUp(self):
        super().setUp()
        self.base = self.file(shop(["a"]), "base.json")
        assert self.run_("apply", self.base)[0] == 0

    def deploy(self, names):
        return self.run_("apply", self.file(shop(names)), "--base", self.base)[0]

    def test_a_flag_that_was_made_public_by_hand_stays_so(self):
        self.by_hand('.shop.browser_flags=["a","b"]')
        assert self.deploy(["a", "c"]) == 0
        assert self.value["shop"]["browser_flags"] == ["a", "b", "c"]

    def test_the_name_of_an_override_does_not_become_permanent(self):
        self.by_hand('.shop.browser_flags=["a","b"]', "--for", "1h")
        assert self.deploy(["a", "c"]) == 3

    def test_the_name_of_a_cancelled_job_does_not_stay_silently(self):
        assert self.deploy(["a", "b"]) == 0
        assert self.deploy(["a", "c"]) == 3

    def test_without_a_base_the_lists_conflict(self):
        assert self.run_("apply", self.file(shop(["c"])))[0] == 3


class LeftBehindTests(ApplyTestCase):
    def commands(self, at):
        status, _, self.err = self.run_("apply", self.file(STAGING), "--at", at)
        assert status == 0, self.err
        return [shlex.split(line, comments=True)[1:] for line in self.err.splitlines() if line.startswith("  onevalue")]

    def promote(self, at):
        for command in self.commands(at):
            assert self.run_(*command)[0] == 0
        assert self.commands(at) == []
        assert self.value["segments"] == STAGING["segments"]
        assert self.value["shop"]["exceptions"] == STAGING["shop"]["exceptions"]
        assert self.value["shop"]["wallet"] == STAGING["shop"]["wallet"]

    def test_the_note(self):
        self.commands(".shop.wallet")
        check_wording(self.err.replace(f"{self.directory}/", ""))

    def test_its_commands_bring_all_of_the_flag_and_nothing_else(self):
        self.promote(".shop.wallet")
        assert self.value["shop"]["browser_flags"] == {"wallet": True, "limit": True}
        assert "unreleased" not in json.dumps(self.value)

    def test_a_setting_brings_its_exceptions_and_keeps_other_public_names(self):
        self.by_hand(".shop.a=true", '.shop.browser_flags=["a"]')
        self.promote(".shop.limit")
        assert self.value["shop"]["browser_flags"] == ["a", "limit"]

    def test_the_remedy_for_a_flag_that_exists_keeps_none_of_its_old_audience(self):
        self.by_hand('.shop.wallet={"enabled": false, "enabled_for": {"percent": 100}}', '.segments.staff.users=["bo"]')
        command = ("apply", self.file(STAGING), "--at", ".shop.wallet")
        status, _, err = self.run_(*command)
        assert status == 3
        assert self.run_(*command, *shlex.split(err.rpartition(" add ")[2]))[0] == 0
        assert self.value["shop"]["wallet"] == STAGING["shop"]["wallet"]

    def check_remedy_for_a_wider_path(self, *at):
        self.by_hand('.segments.staff.users=["ann"]')
        command = ("apply", self.file(STAGING), *at)
        status, _, err = self.run_(*command)
        assert status == 3
        remedy = shlex.split(err.rpartition(" add")[2].lstrip(":"))
        assert self.run_(*command, *remedy)[0] == 0
        assert self.run_(*command)[0] == 0
        assert self.value["shop"]["wallet"] == STAGING["shop"]["wallet"]
        assert self.value["shop"]["other"] == 1

    def test_the_remedy_for_a_group_keeps_no_old_audience_and_all_other_keys(self):
        self.by_hand('.shop={"other": 1, "wallet": {"enabled": false, "enabled_for": {"percent": 100}}}', "--yes")
        self.check_remedy_for_a_wider_path("--at", ".shop")

    def test_the_remedy_for_an_overridden_switch_keeps_no_old_audience(self):
        self.by_hand('.shop={"other": 1, "wallet": {"enabled": true, "enabled_for": {"percent": 100}}}', "--yes")
        self.by_hand(".shop.wallet.enabled=false", "--for", "1h")
        self.check_remedy_for_a_wider_path()

    def test_a_flag_for_a_segment_or_a_percentage_is_not_advised_to_drop_the_percentage(self):
        audience = {"percent": 10, "rules": {"staff": {"segments": ["staff"]}}}
        file = {"segments": STAGING["segments"], "nav": {"enabled": True, "enabled_for": audience}}
        err = self.run_("apply", self.file(file))[2]
        assert "includes 10% of all users" in err
        assert "set it to 0" not in err

    def test_a_hint_at_a_name_with_a_dot_can_be_pasted(self):
        self.by_hand('.shop."login.beta"=true')
        hint = self.run_("flag", ".shop.login.beta", "off")[2]
        assert self.run_("flag", *shlex.split(hint.rpartition(" is ")[2]), "off")[0] == 0

    def test_a_group_lacks_only_the_segments_outside_it(self):
        assert [command[-1] for command in self.commands(".shop")] == [".segments.staff"]


class OtherClusterTests(ApplyTestCase):
    def setUp(self):
        super().setUp()
        self.environ["ONEVALUE_TOKEN"] = "production-token"
        self.staging_token = self.directory / "staging.token"
        self.staging_token.touch(0o600)
        self.staging_token.write_text("staging-token")

    def diff(self, url, against, *options):
        self.tokens = {}
        exchange = self.exchange

        def recording(url, request, *rest):
            self.tokens.setdefault(url, set()).add(request.headers.get("Authorization"))
            return exchange(url, request, *rest)

        with patch.object(self, "exchange", recording):
            return self.run_("diff", "--url", url, "--against", against, *options)

    def test_it_never_gets_the_token_of_this_cluster(self):
        for options in ((), ("--token-file", str(self.staging_token))):
            assert self.diff("production", "staging", *options)[0] == 0
            assert self.tokens["http://staging:8080"] == {None}

    def test_each_cluster_gets_its_own_token(self):
        assert self.diff("production", "staging", "--against-token-file", str(self.staging_token))[0] == 0
        assert self.tokens["http://production:8080"] == {"Bearer production-token"}
        assert self.tokens["http://staging:8080"] == {"Bearer staging-token"}

    def test_its_refusal_names_the_option_for_its_token(self):
        self.script["GET /v1/value"] = [json_response(401, {"detail": "a token is required"})] * 3
        status, _, err = self.diff("production", "staging")
        assert status == 1
        assert "--against-token-file" in err
        assert "ONEVALUE_TOKEN" not in err

    def test_a_bare_name_gets_no_token_if_this_cluster_has_https(self):
        for url in ("https://production:8080", "HTTPS://production:8080"):
            status, _, err = self.diff(url, "staging-2", "--against-token-file", str(self.staging_token))
            assert status == 2
            assert self.tokens == {}
        check_wording(err)

    def test_http_works_if_it_is_requested_or_exposes_no_token(self):
        with_token = ("--against-token-file", str(self.staging_token))
        assert self.diff("https://production:8080", "staging-1")[0] == 0
        assert self.diff("https://production:8080", "http://staging-1:8080", *with_token)[0] == 0

    def test_a_bare_name_takes_the_https_of_its_list(self):
        self.diff("production-1,https://production-2:8080", "staging-1:8443,https://staging-2")
        assert self.tokens.keys() == {"https://production-1:8080", "https://staging-1:8443"}
