"""`apply` after people have launched a feature by hand, and killed it before its commit's job ran."""

import json
import shlex

import pytest

from onevalue.cli.audit import past_writes
from onevalue.document.paths import patched
from tests.support.cli.applying import BASE, FASTER, FLAG, ApplyTestCase
from tests.support.cli.command_in_memory import json_response

OFF = {
    **BASE,
    "wallet": False,
    "nav": {"enabled": True, "enabled_for": {"percent": "0%", "users": ["ann"], "segments": ["staff"]}},
    "flags": {"sale": {**FLAG, "defaultVariant": "off"}},
    "segments": {"staff": {"users": ["eve"]}},
}
WALLET = {"wallet": True}
HALF = {"nav": {"enabled_for": {"percent": "50%"}}}
NEW_FLAG = {"enabled": True, "enabled_for": {"percent": 25}}


class LaunchTestCase(ApplyTestCase):
    def setUp(self):
        super().setUp()
        self.base = BASE
        assert self.job(OFF)[0] == 0

    def job(self, commit, *options):
        new = patched(self.base, commit)
        files = (self.file(new), "--base", self.file(self.base, "base.json"))
        result = self.run_("apply", *files, "--prune", "--warnings-as-errors", *options)
        if result[0] == 0:
            self.base = new
        return result

    def people(self, *commands):
        for command in commands:
            self.node.clock.advance(1)
            status, _, err = self.run_(*shlex.split(command))
            assert status == 0, err

    def check_kept(self, commit):
        """The job writes the rest of the commit, and advises a command that makes the cluster equal the file."""
        killed = self.value
        status, out, err = self.job(commit | FASTER)
        assert status == 0, err
        assert self.value == patched(killed, FASTER)
        self.people(*[line.removeprefix("  onevalue ") for line in err.splitlines() if line.startswith("  onevalue ")])
        assert self.run_("diff", self.file(self.base))[0] == 0
        return out

    def check_written(self, commit, *options):
        status, _, err = self.job(commit, *options)
        assert status == 0, err
        assert self.run_("diff", self.file(self.base))[0] == 0


class KeptTests(LaunchTestCase):
    def test_the_plan_says_who_turned_it_off_and_why(self):
        self.people("flag .wallet on", "flag .wallet off -m INC-412")
        [line] = [line for line in self.check_kept(WALLET).splitlines() if ".wallet" in line]
        assert line.startswith("  = .wallet")
        assert "ann@laptop" in line
        assert "INC-412" in line

    def test_a_kill_with_a_ttl_is_no_conflict(self):
        self.people("flag .wallet on", "flag .wallet off --for 4h")
        self.check_kept(WALLET)

    def test_a_later_kill_switch_in_git_is_written(self):
        self.people("flag .wallet on", "flag .wallet off")
        self.job(WALLET)
        assert self.job({"checkout": False})[0] == 0
        assert self.value == {**OFF, "checkout": False}


@pytest.mark.thorough
class OtherLaunchesTests(LaunchTestCase):
    def test_a_percentage(self):
        self.people("flag .nav 25%", "flag .nav 75%", "flag .nav 0%")
        self.check_kept(HALF)

    def test_a_listed_user(self):
        self.people("flag .nav --add users=bob", "flag .nav --remove users=bob")
        self.check_kept({"nav": {"enabled_for": {"users": ["ann", "bob"]}}})

    def test_a_member_of_a_segment(self):
        self.people("""set '.segments.staff.users=["eve","bob"]'""", "undo --yes")
        self.check_kept({"segments": {"staff": {"users": ["eve", "bob"]}}})

    def test_several_flags_and_flagds_format(self):
        self.people("flag .flags.sale on", "flag .wallet on", "flag .flags.sale off", "flag .wallet off")
        self.check_kept({"flags": {"sale": FLAG}, **WALLET})

    def test_a_flag_that_a_person_has_created(self):
        self.people("flag .search 25%", "flag .search off")
        self.check_kept({"search": NEW_FLAG})

    def test_a_switch_that_became_a_flag(self):
        self.people("flag .wallet 25% --yes", "flag .wallet on", "flag .wallet off")
        self.check_kept({"wallet": NEW_FLAG})

    def test_a_promotion_that_has_created_the_flag(self):
        self.base = {**OFF, "search": False}
        self.people(f"apply {self.file({'search': True})} --at .search", "flag .search off")
        self.check_kept({"search": True})

    def test_a_rollout(self):
        self.roll_out(WALLET)
        self.people("rollout --back")
        self.check_kept(WALLET)

    def stage_from_git(self):
        body = json.dumps({"on": ["n1"], "next": patched(self.value, WALLET), "id": "r1"}).encode()
        assert self.node.request("PUT", "/v1/rollout?message=(apply+00000000..11111111)", body).status == 200

    def test_a_job_whose_rollout_a_kill_has_ended(self):
        self.stage_from_git()
        self.people("flag .wallet off")
        self.check_kept(WALLET)

    def test_a_job_whose_rollout_has_failed_may_be_retried(self):
        self.stage_from_git()
        self.people("rollout --back")
        self.check_written(WALLET)

    def test_the_node_that_accepted_the_kill_is_down(self):
        self.people("flag .wallet on", "flag .wallet off")
        page = {"entries": [], "next": None, "gaps": [{"host": "n1", "until": None, "text": "n1 is down"}]}
        self.script["GET /v1/audit"] = [json_response(200, page)]
        self.check_kept(WALLET)

    def test_more_flags_than_lookups(self):
        self.patch(past_writes, "LOOKUPS_MAX", 0)
        self.people("flag .wallet on", "flag .wallet off")
        self.check_kept(WALLET)

    def test_a_list_that_is_too_long_for_the_audit_trail(self):
        users = ["eve", *(f"user{number}" for number in range(500))]
        self.people(f"set '.segments.staff.users={json.dumps(users)}'", "undo --yes")
        self.check_kept({"segments": {"staff": {"users": users}}})


@pytest.mark.thorough
class WrittenTests(LaunchTestCase):
    def test_a_first_launch_even_after_a_needless_kill(self):
        self.people("flag .wallet off")
        self.check_written(WALLET)

    def test_a_first_launch_after_a_trial_has_expired(self):
        self.people("flag .wallet on --for 5s")
        self.node.clock.pump([1] * 10)
        self.check_written(WALLET)

    def test_a_kill_switch_without_a_lookup(self):
        self.people("flag .checkout off", "flag .checkout on")
        self.asked.clear()
        self.check_written({"checkout": False})
        assert not any(request.path.startswith("/v1/audit") for _, request, _ in self.asked)

    def test_git_relaunches_what_it_has_launched(self):
        self.people("flag .wallet on", "flag .wallet off")
        self.check_written(WALLET, "--overwrite", ".wallet")
        self.people("flag .wallet off")
        self.check_written({"wallet": False})
        self.check_written(WALLET)

    def test_git_relaunches_what_its_first_apply_has_launched(self):
        self.base = {**OFF, "ads": {"video": True, "rps": 1}}
        self.people(f"apply {self.file(self.base)}", "flag .ads.video off", "flag .checkout off")
        self.check_written({"ads": {"video": False}, "checkout": False})
        self.check_written({"ads": {"video": True}, "checkout": True})

    def test_a_setting(self):
        self.people("set .limits.rps=25", "set .limits.rps=10")
        self.check_written(FASTER)

    def test_a_launch_for_other_users(self):
        self.people("""set '.segments.staff.users=["eve","bob"]'""", "undo --yes")
        self.check_written({"segments": {"staff": {"users": ["eve", "cy"]}}})

    def test_a_launch_whose_past_is_unreadable_only_with_overwrite(self):
        self.people("flag .wallet on", "flag .wallet off")
        self.script["GET /v1/audit"] = [json_response(500, {})]
        self.script["GET /v1/history"] = [json_response(500, {})]
        assert self.job(WALLET)[0] == 1
        assert self.value == OFF
        self.check_written(WALLET, "--overwrite", ".wallet")

    def test_a_kill_switch_beside_a_launch_whose_past_is_unreadable(self):
        commit = {"checkout": False, **WALLET}
        self.script["GET /v1/audit"] = [json_response(500, {})]
        self.script["GET /v1/history"] = [json_response(500, {})]
        status, _, err = self.job(commit)
        assert status == 1
        assert self.value == {**OFF, "checkout": False}
        assert "--overwrite .wallet" in err
        self.script.clear()
        self.check_written(commit)

    def test_a_conflict_that_the_kill_did_not_cause_remains(self):
        self.people("flag .nav 75%", "flag .nav 10%")
        assert self.job(HALF)[0] == 3
