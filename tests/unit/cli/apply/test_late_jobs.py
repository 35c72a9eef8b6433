"""`apply` after people have taken back a change that was made by hand or by a cancelled job."""

import json
import shlex
from urllib.parse import parse_qs, urlsplit

import pytest

from onevalue.cli.apply import stale_base
from onevalue.cli.audit import past_writes, trail
from onevalue.document.paths import patched, path_of
from onevalue.features.audit.coverage import last_write
from onevalue.store.state import generation_of
from tests.support.cli.applying import BASE, FASTER, FLAG, ApplyTestCase
from tests.support.cli.command_in_memory import json_response
from tests.support.golden import check_wording
from tests.support.web.secured_node import ADMIN, SecuredNode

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
        """The job fails without a write, and advises a command after which it succeeds."""
        killed = self.node.store.current
        status, out, err = self.job(commit | FASTER)
        assert status == 1, err
        assert "is skipped" in err
        assert self.node.store.current is killed
        self.people(*[line.removeprefix("  onevalue ") for line in err.splitlines() if line.startswith("  onevalue ")])
        self.check_written(commit | FASTER)
        return out

    def cancelled_job(self, commit, *options):
        base = self.base
        self.node.clock.advance(1)
        self.check_written(commit, *options)
        self.base = base

    def lose_audit_trail(self):
        gap = {"host": "n1", "reason": "down", "until": None, "text": "n1 is down"}
        page = {"entries": [], "next": None, "gaps": [gap], "newest": []}
        self.script["GET /v1/audit"] = [json_response(200, page)] * 100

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

    def test_the_warning_fits_a_switch_that_is_no_feature(self):
        self.people("set .wallet=true", "set .wallet=false -m 'maintenance is over'")
        check_wording(self.job(WALLET)[2])

    def test_the_file_may_take_the_clusters_value(self):
        self.people("flag .wallet on", "flag .wallet off")
        assert self.job(WALLET | FASTER)[0] == 1
        self.check_written(FASTER)

    def test_a_dry_run_fails(self):
        self.people("flag .wallet on", "flag .wallet off")
        for commit in (WALLET, WALLET | FASTER, WALLET | {"checkout": False}):
            assert self.job(commit, "--dry-run")[0] == 1
        assert self.value == OFF

    def test_yes_does_not_accept_the_warning(self):
        self.people("flag .wallet on", "flag .wallet off")
        assert self.job(WALLET | FASTER, "--yes")[0] == 1

    def test_without_warnings_as_errors_the_job_writes_the_other_keys_and_fails(self):
        self.people("flag .wallet on", "flag .wallet off")
        files = (self.file(patched(OFF, WALLET | FASTER)), "--base", self.file(OFF, "base.json"))
        status, _, err = self.run_("apply", *files)
        assert status == 1
        assert ".wallet is skipped" in err
        assert self.value == patched(OFF, FASTER)


class KillBesideWarningTests(LaunchTestCase):
    def setUp(self):
        super().setUp()
        self.people("flag .wallet on", "flag .wallet off")

    def check_written_before_failure(self, kill, *options):
        status, _, err = self.job(WALLET | kill, *options)
        assert status == 1
        assert ".wallet is skipped" in err
        assert self.node.store.current.view.permanent == patched(OFF, kill)
        assert self.job(WALLET | kill)[0] == 1
        self.check_written(kill)

    def test_a_switch(self):
        self.check_written_before_failure({"checkout": False, **FASTER})

    def test_a_user_who_is_replaced_by_another(self):
        self.check_written_before_failure({"segments": {"staff": {"users": ["kim"]}}})

    def test_a_temporary_kill_that_becomes_permanent(self):
        self.people("flag .checkout off --for 1h")
        self.check_written_before_failure({"checkout": False}, "--overwrite", ".checkout")


class CancelledJobTests(LaunchTestCase):
    def test_a_retry_does_not_relaunch(self):
        self.cancelled_job(WALLET)
        self.people("flag .wallet off")
        assert self.job(WALLET)[0] == 1
        self.check_kept(WALLET)

    def test_a_retry_without_a_kill_succeeds(self):
        self.cancelled_job(WALLET)
        self.check_written(WALLET)

    def test_git_relaunches_by_committing_false_and_then_true(self):
        for _ in range(2):
            self.check_written(WALLET)
            self.people("flag .wallet off")
            self.check_written({"wallet": False})
        self.check_written(WALLET)

    def test_only_the_first_job_that_returns_to_the_base_writes(self):
        self.cancelled_job(WALLET)
        self.people("flag .wallet off")
        generation = self.node.store.current.generation
        self.job({}, "--dry-run")
        assert self.node.store.current.generation == generation
        for _ in range(2):
            self.check_written({})
            assert self.node.store.current.generation == generation + 1
        self.check_written(WALLET)

    def test_the_tag_of_a_job_that_returns_to_the_base_is_current(self):
        self.check_written(WALLET)
        self.people("flag .wallet off")
        generation = self.node.store.current.generation
        result = json.loads(self.job({"wallet": False}, "--json")[1])
        assert self.node.store.current.generation == generation + 1
        assert result["tag"] == self.node.store.current.tag
        assert result["written"] is None

    def test_a_job_that_only_records_a_change_by_hand_writes_nothing(self):
        self.people("flag .wallet on")
        state = self.node.store.current
        self.check_written(WALLET)
        self.check_written({})
        assert self.node.store.current is state


@pytest.mark.slow
class ReturnTests(LaunchTestCase):
    has_node_left = False

    def launch_and_kill(self, *options):
        self.check_written(WALLET, *options)
        self.people("flag .wallet off")

    def exchange(self, url, request, *arguments, **keywords):
        response = super().exchange(url, request, *arguments, **keywords)
        if self.has_node_left and request.path.startswith("/v1/audit"):
            gap = {"host": "n2", "reason": "left", "until": None, "text": "n2 has left"}
            return json_response(200, {**json.loads(response.body), "gaps": [gap]})
        return response

    def test_with_at(self):
        self.launch_and_kill("--at", ".wallet")
        self.check_written({"wallet": False}, "--at", ".wallet")
        self.check_written(WALLET, "--at", ".wallet")

    def test_with_a_token_for_the_flag_alone(self):
        self.node = SecuredNode()
        self.node.call(ADMIN, "PUT /v1/value", OFF)
        self.environ["ONEVALUE_TOKEN"] = self.node.create("ci", write=[".wallet"])
        self.launch_and_kill()
        self.check_written({"wallet": False})
        self.check_written(WALLET)

    def test_through_commits_of_other_keys(self):
        self.launch_and_kill()
        self.check_written({"wallet": False, "release": "v2"})
        self.check_written({"release": "v1"})
        self.check_written(WALLET)

    def test_a_return_before_the_launch_does_not_count(self):
        self.launch_and_kill()
        self.check_written({"wallet": False})
        self.cancelled_job(WALLET)
        self.people("flag .wallet off")
        self.check_kept(WALLET)

    def test_behind_pages_of_other_teams_writes(self):
        self.patch(trail, "LIMIT_MAX", 2)
        self.patch(stale_base, "ENTRIES_MAX", 2)
        self.launch_and_kill()
        self.people(*["set .checkout=true"] * 3)
        self.check_written({"wallet": False})
        self.people(*["set .checkout=true"] * 3)
        self.check_written(WALLET)

    def test_the_history_has_the_return_of_a_node_that_is_down(self):
        self.launch_and_kill()
        self.lose_audit_trail()
        self.check_written({"wallet": False})
        self.check_written(WALLET)

    def test_a_repeated_job_writes_nothing_although_a_node_has_left(self):
        self.cancelled_job(FASTER)
        self.has_node_left = True
        state = self.node.store.current
        self.cancelled_job(FASTER)
        assert self.node.store.current is state

    def test_a_job_is_recorded_only_once_although_a_node_has_left(self):
        self.people("flag .wallet on")
        self.has_node_left = True
        generation = self.node.store.current.generation
        for _ in range(2):
            self.cancelled_job(WALLET)
            assert self.node.store.current.generation == generation + 1

    def test_the_history_has_the_cancelled_job_of_a_node_that_is_down(self):
        self.cancelled_job(WALLET)
        self.people("flag .wallet off")
        self.lose_audit_trail()
        self.check_kept(WALLET)

    def test_a_return_ends_neither_an_override_nor_a_rollout(self):
        self.launch_and_kill()
        self.people("flag .checkout off --for 1h")
        self.roll_out({"release": "v2"})
        before = self.node.store.current
        assert self.job({"wallet": False})[0] == 0
        after = self.node.store.current
        assert after.generation == before.generation + 1
        assert after.stage.id == before.stage.id
        assert after.context.overrides == before.context.overrides

    def test_a_job_succeeds_even_if_its_return_cannot_be_recorded(self):
        self.launch_and_kill()
        self.node.context.writer.blockers.append(lambda: "this node accepts no writes")
        status, _, err = self.job({"wallet": False})
        assert status == 0
        assert "not recorded" in err

    def test_a_retry_after_a_temporary_kill_is_still_a_conflict(self):
        self.cancelled_job(WALLET)
        self.people("flag .wallet off --for 1h")
        assert self.job(WALLET)[0] == 3


@pytest.mark.slow
class LongPastTests(LaunchTestCase):
    """Each page has three entries, so it may end within a write."""

    def setUp(self):
        super().setUp()
        self.patch(trail, "LIMIT_MAX", 3)
        self.check_written({"nav": {"enabled": False}})
        self.launch = {"nav": {"enabled": True}}

    def add_users(self):
        self.people(*[f"flag .nav --add users=a{number} --add users=b{number}" for number in range(4)])

    def check_still_off(self, commit):
        status, _, err = self.job(commit)
        assert status == 1
        assert self.value["nav"]["enabled"] is False
        return err

    def test_a_launch_on_a_later_page(self):
        self.people("flag .nav on")
        self.add_users()
        self.people("flag .nav off")
        assert "is skipped" in self.check_still_off(self.launch)

    def test_a_page_that_cannot_be_followed_is_unreadable(self):
        self.patch(past_writes, "LOOKUPS_MAX", 1)
        self.add_users()
        assert "cannot be read" in self.check_still_off(self.launch)

    def test_pages_before_the_pipelines_last_write_are_not_needed(self):
        self.patch(past_writes, "LOOKUPS_MAX", 1)
        self.add_users()
        assert self.job(self.launch, "--overwrite", ".nav.enabled")[0] == 0
        self.node.clock.advance(1)
        assert self.job({"nav": {"enabled": False}})[0] == 0
        assert self.job(self.launch)[0] == 0
        assert self.value["nav"]["enabled"] is True

    def test_a_launch_beside_a_long_list_that_has_left_the_history(self):
        users = json.dumps([f"user{number}" for number in range(500)])
        self.people(f"set .nav.enabled=true '.nav.enabled_for.users={users}'", "flag .nav off")
        self.script["GET /v1/history"] = [json_response(200, {"earlier": [], "history": []})] * 10
        assert "is skipped" in self.check_still_off(self.launch)


@pytest.mark.slow
class GapTests(LaunchTestCase):
    """The audit trail lacks the writes that `lost` has the generations of, and n1's history lacks the older states."""

    lost = ()
    gap_end_s = None
    first_generation = 0
    has_stamps = True

    def exchange(self, url, request, *arguments, **keywords):
        response = super().exchange(url, request, *arguments, **keywords)
        if request.path.startswith("/v1/audit") and self.lost:
            return json_response(200, self._with_gap(json.loads(response.body), request))
        if request.path.startswith("/v1/history") and "n2" not in url:
            page = json.loads(response.body)
            for name in ("history", "earlier"):
                page[name] = [state for state in page[name] if state["generation"] >= self.first_generation]
            return json_response(200, page)
        return response

    def _with_gap(self, page, request):
        page["entries"] = [entry for entry in page["entries"] if generation_of(entry["tag"]) not in self.lost]
        page["gaps"] = [{"host": "n1", "reason": "missing", "until": self.gap_end_s, "text": "n1 lost its disk"}]
        if self.has_stamps:
            [path] = parse_qs(urlsplit(request.path).query).get("path", ["."])
            stamp = last_write(self.node.store.current.view, path_of(path))
            page["last_write"] = {"time": stamp.wall_time, "generation": stamp.generation}
        return page

    def lose_last_write(self):
        self.lost = [self.node.store.current.generation]
        self.gap_end_s = self.node.store.current.time

    def begin_history(self):
        self.first_generation = self.node.store.current.generation

    def launch_kill_and_replace_disk(self):
        self.cancelled_job(WALLET)
        self.lose_last_write()
        self.people("flag .wallet off")
        self.begin_history()

    def test_a_retry_at_a_node_with_a_new_disk_fails_and_prints_the_overwrite(self):
        self.launch_kill_and_replace_disk()
        for self.has_stamps in (True, False):
            status, _, err = self.job(WALLET)
            assert status == 1
            assert self.value == OFF
        self.check_written(WALLET, *shlex.split(err.rpartition(", add ")[2]))

    def test_another_node_knows_the_cancelled_job(self):
        self.launch_kill_and_replace_disk()
        assert ".wallet is skipped" in self.job(WALLET, "--url", "n1,n2")[2]

    def test_another_node_knows_that_nothing_was_taken_back(self):
        self.has_stamps = False
        self.people("set .release=v2")
        self.lose_last_write()
        self.begin_history()
        assert self.job(WALLET)[0] == 1
        assert self.job(WALLET, "--url", "n1,n2")[0] == 0

    def test_a_key_that_nobody_has_written_since_is_not_affected(self):
        self.launch_kill_and_replace_disk()
        assert self.job(FASTER)[0] == 0

    def test_a_gap_before_the_bases_job_does_not_count(self):
        self.has_stamps = False
        self.people("set .limits.rps=25")
        self.lose_last_write()
        self.people("set .limits.rps=10")
        self.check_written({"checkout": False})
        self.people("set .other=1")
        self.begin_history()
        assert self.job(WALLET)[0] == 0

    def test_a_repeated_off_that_only_its_stamp_shows(self):
        self.people("flag .wallet off")
        self.lose_last_write()
        assert self.job(WALLET)[0] == 1
        assert self.value == OFF


@pytest.mark.slow
class MessageTests(LaunchTestCase):
    """The text of -m is never taken for a mark."""

    def check_kill(self, message):
        self.people("flag .wallet on", f"flag .wallet off -m '{message}'")
        assert self.job(WALLET)[0] == 1
        self.lose_audit_trail()
        self.check_kept(WALLET)

    def test_the_message_of_an_expiry(self):
        self.check_kill("override expired")

    def test_one_that_begins_like_an_expiry(self):
        self.check_kill("override expired too early")

    def test_a_quoted_job(self):
        self.check_kill(f"broken by {self.node.store.current.message}")

    def test_a_job_that_quotes_another_is_still_recognized(self):
        self.cancelled_job(WALLET, "-m", f"follows {self.node.store.current.message}")
        self.people("flag .wallet off")
        self.check_kept(WALLET)

    def test_a_job_that_begins_like_an_undo(self):
        self.check_written(WALLET, "-m", "undo of PR 412")
        self.people("flag .wallet off")
        self.check_written({"wallet": False})
        self.check_written(WALLET)


@pytest.mark.slow
class OtherLaunchesTests(LaunchTestCase):
    def test_a_release_that_was_rolled_back(self):
        self.people("set .release=v2", "set .release=v1")
        self.check_kept({"release": "v2"})

    def test_a_release_of_a_cancelled_job_that_was_rolled_back(self):
        self.cancelled_job({"release": "v2"})
        self.people("set .release=v1")
        self.check_kept({"release": "v2"})

    def test_a_repeated_off_before_a_field_came_and_went(self):
        self.people("flag .flags.sale off", "set .flags.sale.metadata.owner=bob", "set .flags.sale.metadata=null")
        self.check_kept({"flags": {"sale": FLAG}})

    def test_a_number(self):
        self.people("set .limits.rps=25", "set .limits.rps=10")
        self.check_kept(FASTER)

    def test_a_launch_after_a_repeated_off(self):
        self.people("flag .wallet off")
        self.check_kept(WALLET)

    def test_a_repeated_off_counts_although_a_later_trial_has_expired(self):
        self.people("flag .wallet off", "flag .wallet on --for 5s")
        self.node.clock.pump([1] * 10)
        self.check_kept(WALLET)

    def test_a_flag_is_not_enabled_without_its_lower_percentage(self):
        self.check_written({"nav": {"enabled": False, "enabled_for": {"percent": 100}}})
        self.people("flag .nav 5%", "flag .nav 100%")
        launch = {"nav": {"enabled": True, "enabled_for": {"percent": 5}}}
        status, _, err = self.job({**launch, "checkout": False})
        assert status == 1
        assert self.value["checkout"] is False
        assert self.value["nav"]["enabled"] is False
        self.check_written({**launch, "checkout": False}, *shlex.split(err.partition(", add ")[2].partition(",")[0]))

    def test_an_exclusion_does_not_wait_for_a_skipped_key(self):
        self.check_written({"wallet": {"enabled": False, "enabled_for": {"percent": 100}}}, "--yes")
        self.people("flag .wallet 5%", "flag .wallet 100%")
        nav = {"enabled_for": {"percent": "50%"}, "disabled_for": {"users": ["ann"]}}
        assert self.job({"wallet": {"enabled": True, "enabled_for": {"percent": 5}}, "nav": nav})[0] == 1
        assert self.value["nav"]["disabled_for"] == {"users": ["ann"]}

    def test_a_long_list_whose_change_has_left_the_history(self):
        users = ["eve", *(f"user{number}" for number in range(500))]
        self.people(f"set '.segments.staff.users={json.dumps(users)}'", "undo --yes")
        self.script["GET /v1/history"] = [json_response(200, {"earlier": [], "history": []})] * 10
        assert "is skipped" in self.job({"segments": {"staff": {"users": users}}})[2]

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
        assert self.node.request("PUT", "/v1/rollout?kind=apply&message=(apply+00000000..11111111)", body).status == 200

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
        self.lose_audit_trail()
        self.check_kept(WALLET)

    def test_more_flags_than_lookups(self):
        self.patch(past_writes, "LOOKUPS_MAX", 0)
        self.people("flag .wallet on", "flag .wallet off")
        self.check_kept(WALLET)

    def test_a_list_that_is_too_long_for_the_audit_trail(self):
        users = ["eve", *(f"user{number}" for number in range(500))]
        self.people(f"set '.segments.staff.users={json.dumps(users)}'", "undo --yes")
        self.check_kept({"segments": {"staff": {"users": users}}})


@pytest.mark.slow
class WrittenTests(LaunchTestCase):
    def test_a_change_after_git_has_recorded_one_by_hand(self):
        self.people("set .limits.rps=5")
        self.check_written({"limits": {"rps": 5}})
        self.check_written(FASTER)

    def test_a_setting_after_trials_have_expired(self):
        self.people("set .limits.rps=25 --for 5s", "set .limits.rps=25 --for 5s", "set .limits.rps=5 --for 5s")
        self.node.clock.pump([1] * 10)
        self.check_written(FASTER)

    def test_a_launch_after_a_trial_that_only_the_history_has(self):
        self.people("flag .wallet on --for 5s")
        self.node.clock.pump([1] * 10)
        self.lose_audit_trail()
        self.check_written(WALLET)

    def test_an_exclusion_beside_a_skipped_percentage(self):
        self.people("flag .nav 50%", "flag .nav 0%", "flag .nav --remove users=ann", "flag .nav --add users=ann")
        assert self.job({"nav": {"enabled_for": {"percent": "50%", "users": []}}})[0] == 1
        assert self.value["nav"]["enabled_for"]["percent"] == 0
        assert "ann" not in self.value["nav"]["enabled_for"]["users"]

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
