"""What the command and the page's previews say about the checks of a flag."""

import json
from pathlib import Path
from tempfile import TemporaryDirectory

from onevalue.cli.flag_usage.fetching import AFTER_WRITE_TIME_MAX_S
from onevalue.client.plans import Lost
from onevalue.features.usage import notes
from tests.support.cli.command_in_memory import json_response
from tests.support.features.page_node import JSON
from tests.support.features.usage_node import DAY_S, DOCUMENT, SHOP, UsageNode, UsageTestCase, check


class SwitchTests(UsageTestCase):
    def test_a_checked_switch_gets_a_line_only_when_it_is_inspected(self):
        self.node.report("orders", check("shop.checkout"))
        self.node.report("storefront", check("shop.checkout"))
        assert self.notes("flag .shop.checkout") == [".shop.checkout is checked by orders, storefront"]
        assert self.node.preview("off", ".shop.checkout").json["notes"] == []
        assert self.notes("flag .shop.checkout off") == []

    def test_a_misspelt_switch_shows_the_name_that_programs_check(self):
        self.node.report("api", check("shop.banner", "shop.check_out"))
        self.node.clock.advance(600)
        assert self.notes("set .shop.checkout=false") == [
            "no program has reported a check of .shop.checkout in 10 min of records",
            "api checks shop.check_out, which does not exist",
            "api checks shop.banner, which does not exist",
        ]

    def test_a_new_flag_is_not_called_unchecked(self):
        self.node.report("api", check("shop.checkout"))
        assert self.node.preview_form("create", ".shop.wallet", percent="10%").json["notes"] == []
        assert self.notes("flag .shop.wallet 10%") == []

    def test_a_new_flag_shows_the_name_that_programs_check(self):
        self.node.report("api", check("shop.wallets"))
        assert self.notes("flag .shop.wallet 10%") == ["api checks shop.wallets, which does not exist"]

    def test_a_kill_that_creates_its_key_is_called_unchecked(self):
        self.node.report("api", check("shop.checkout"))
        [line] = self.notes("set .shop.payments=false")
        assert line.startswith("no program has reported a check of .shop.payments")

    def test_a_switch_that_is_already_off_gets_its_notes_again(self):
        self.node.report("api", check("shop.check_out"))
        assert self.notes("flag .shop.checkout off") == self.notes("flag .shop.checkout off") != []

    def test_one_programs_near_miss_shows_although_another_checks_the_flag(self):
        self.node.report("storefront", check("shop.checkout"))
        self.node.report("api", check("checkout", "shop.banner"))
        assert self.notes("flag .shop.checkout off") == ["api checks checkout, which does not exist"]

    def test_a_typo_shows_as_soon_as_it_is_deployed_and_until_it_is_corrected(self):
        for name, expected in (("shop.checkout", []), ("shop.check_out", ["unknown_name"]), ("shop.checkout", [])):
            self.node.clock.advance(5)
            self.node.report("api", check(name))
            assert self.node.codes(".shop.checkout") == [*expected, "checked"]

    def test_another_teams_reports_add_nothing(self):
        self.node.report("billing", check("billing.invoices", "billing.typo"), select="billing")
        self.node.open_stream("legacy")
        assert self.notes("flag .shop.checkout off") == []

    def test_a_check_has_its_age_once_no_process_repeats_it(self):
        self.node.report("nightly", check("shop.checkout"))
        self.node.clock.advance(3 * 3600)
        assert self.notes("flag .shop.checkout") == [".shop.checkout is checked by nightly (3 h ago)"]
        self.node.clock.advance(12 * DAY_S)
        expected = "no program has reported a check of .shop.checkout since nightly did, 12 days ago"
        assert self.notes("flag .shop.checkout") == [expected]

    def test_a_flag_outside_a_providers_selector_is_not_called_checked(self):
        self.node.report("storefront", check("billing.invoices", unselected=True), select="shop")
        assert self.node.codes(".billing.invoices") == ["unselected"]

    def test_a_missing_setting_is_shown_by_its_group(self):
        self.node.report("api", missing_in=["shop.limits"])
        assert self.notes("flag .shop.limits.strict off")[1:] == [
            "api reads other names in shop.limits that do not exist"
        ]

    def test_all_correct_flags_of_a_write_share_one_finding(self):
        self.node.report("api", check("shop.checkout", "shop.limits.strict", "billing.invoices"))
        patch = {"shop": {"checkout": False, "limits": {"strict": False}}, "billing": {"invoices": False}}
        findings = self.node.request("PATCH", "/v1/value/dry-run", json.dumps(patch).encode(), JSON).json["findings"]
        [line] = [finding["text"] for finding in findings if finding["code"] == "checked"]
        assert line == ".billing.invoices, .shop.checkout, .shop.limits.strict are checked by api"

    def test_a_large_change_says_how_many_keys_it_has_skipped(self):
        self.patch(notes, "SUBJECTS_MAX", 1)
        self.node.report("api", check("shop.checkout", "billing.invoices"))
        lines = self.notes("set .shop.checkout=false .billing.invoices=false")
        assert lines[-1] == "the checks of 1 more key were not looked up"


class NameTests(UsageTestCase):
    def test_a_variant_is_a_check_of_its_flag(self):
        self.node.report("api", check("shop.theme.variant", wanted="string", attributes=["targetingKey"]))
        assert self.node.codes(".shop.theme") == ["checked"]

    def test_a_setting_is_a_check_of_the_flags_of_its_exceptions(self):
        self.node.report("api", check("shop.order_limit", wanted="integer", attributes=["plan"]))
        assert self.node.codes(".shop.wholesale") == ["checked"]

    def test_a_group_is_a_check_of_its_plain_keys_only(self):
        self.node.report("api", check("shop", wanted="object"))
        assert self.node.codes(".shop.limits.strict") == ["checked"]
        assert self.node.codes(".shop.ads") == ["unchecked"]

    def test_a_boolean_check_of_a_group_reads_none_of_its_keys(self):
        self.node.report("api", check("shop"))
        assert self.node.codes(".shop.checkout") == ["unchecked"]

    def test_an_entry_of_flags_has_both_names(self):
        self.node = UsageNode({"flags": {"sale": True, "nav": True}, "sale": False})
        self.node.report("api", check("sale", "flags.nav"))
        assert self.node.codes(".flags.sale") == self.node.codes(".flags.nav") == ["checked"]
        assert self.node.codes(".sale") == ["unchecked"]  # its name means the entry


class AttributeTests(UsageTestCase):
    def test_an_exclusion_names_the_attribute_that_programs_pass_instead(self):
        self.node.report("storefront", check("shop.ads", attributes=["browser", "country_code", "targetingKey"]))
        [line] = self.notes("flag .shop.ads --exclude country=DE")
        assert line == "storefront has never passed country; it passes country_code, browser, a user"

    def test_a_percentage_needs_a_user(self):
        self.node.report("api", check("shop.ads"))
        assert self.notes("flag .shop.ads 10%") == ["api has never passed a user; it passes nothing"]

    def test_a_split_needs_a_user(self):
        self.node.report("api", check("shop.theme.variant", wanted="string"))
        assert self.node.codes(".shop.theme") == ["missing_attribute", "checked"]

    def test_a_change_of_a_segment_is_followed_to_its_flags(self):
        segments = {"staff": {"users": ["ann"]}}
        self.node.write("PATCH", {"shop": {"segments": segments, "ads": {"disabled_for": {"segments": ["staff"]}}}})
        self.node.report("api", check("shop.ads", attributes=["targetingKey"]))
        lines = self.notes("""set '.shop.segments.staff.team=["ops"]'""")
        assert "api has never passed team; it passes a user" in lines

    def test_a_nested_attribute_needs_its_first_step(self):
        self.node.report("api", check("shop.ads", attributes=["org"]))
        assert self.notes("flag .shop.ads --exclude org.id=7") == []

    def test_nothing_is_called_missing_if_the_report_has_left_attributes_out(self):
        self.node.report("api", check("shop.wholesale", attributes=["*"]))
        assert self.node.codes(".shop.wholesale") == ["checked"]

    def test_an_attribute_that_newer_code_has_dropped_is_missing(self):
        self.node.report("api", check("shop.wholesale", attributes=["plan"]))
        self.node.clock.advance(3 * 3600)
        self.node.report("api", check("shop.wholesale", attributes=["tier"]))
        assert self.notes("flag .shop.wholesale")[1:] == ["api has stopped passing plan; it passes tier"]

    def test_a_kill_switch_is_not_cluttered_with_attributes(self):
        self.node.report("api", check("shop.wholesale"))
        assert self.notes("flag .shop.wholesale off") == []

    def test_the_page_suggests_a_flags_attributes_or_else_all(self):
        self.node.report("api", check("shop.ads", attributes=["plan", "targetingKey"]), check("x", attributes=["os"]))
        assert self.node.get("/v1/page/usage?key=.shop.ads").json["attributes"] == ["plan"]
        assert self.node.get("/v1/page/usage?key=.shop.new").json["attributes"] == ["os", "plan"]


class TypeTests(UsageTestCase):
    def test_a_setting_gets_a_note_only_for_a_type_that_programs_reject(self):
        self.node.report("api", check("shop.limits.rps", wanted="integer"))
        assert self.notes("set .shop.limits.rps=20.0") == []
        [line] = self.notes("set .shop.limits.rps=2.5")
        assert line == "api reads .shop.limits.rps as an integer, but it is a number, so the program gets its default"

    def test_each_type_accepts_only_its_own_values(self):
        values = {"boolean": True, "string": "a", "number": 1.5, "object": [1]}
        self.node = UsageNode(values)
        for wanted in values:
            self.node.clock.advance(3600)
            self.node.report("api", check(*values, wanted=wanted), check(*values, wanted="any"))
            assert [name for name in values if "wrong_type" not in self.node.codes(f".{name}")] == [wanted]


class RemovalTests(UsageTestCase):
    def dry_run_without(self, name):
        directory = Path(self.enterContext(TemporaryDirectory()))
        (directory / "last.json").write_text(json.dumps(DOCUMENT))
        shop = {key: value for key, value in SHOP.items() if key != name}
        (directory / "prod.json").write_text(json.dumps({**DOCUMENT, "shop": shop}))
        return self.notes(f"apply {directory}/prod.json --base {directory}/last.json --prune --dry-run")

    def test_a_dry_run_names_the_default_that_a_program_would_get(self):
        self.node.report("storefront", check("shop.checkout", default=True))
        expected = "storefront still checks .shop.checkout, and would get its default: true"
        assert self.dry_run_without("checkout") == [expected]

    def test_a_write_names_the_default_of_the_current_code(self):
        self.node.report("api", check("shop.checkout", default=True))
        self.node.clock.advance(3600)
        self.node.report("api", check("shop.checkout", default=False))
        assert self.notes("set .shop.checkout=null") == ["api still checks .shop.checkout, and gets its default: false"]

    def test_an_old_check_and_a_silent_reader_are_both_named(self):
        self.node.report("api", check("shop.checkout"))
        self.node.clock.advance(40 * DAY_S)
        self.node.open_stream("legacy")
        assert self.dry_run_without("checkout") == [
            "api last checked .shop.checkout 40 days ago",
            "others may check it too. Not reporting: legacy",
        ]

    def test_many_programs_are_counted(self):
        for number in range(notes.NOTES_PER_CODE_MAX + 2):
            self.node.report(f"app{number}", check("shop.checkout"))
        assert self.dry_run_without("checkout")[-1] == "2 more such notes, about .shop.checkout"

    def test_a_key_that_is_read_with_its_group_says_so(self):
        self.node.report("api", check("shop.limits", wanted="any"))
        assert self.notes("set .shop.limits.rps=null") == ["api still checks .shop.limits.rps, through shop.limits"]

    def test_a_dry_run_says_that_the_node_has_not_responded(self):
        self.script["GET /v1/usage"] = [Lost("timed out")]
        assert self.dry_run_without("checkout") == [
            "cannot tell whether programs still check what this removes: timed out"
        ]


class LevelTests(UsageTestCase):
    def setUp(self):
        super().setUp()
        self.node.report("api", check("shop.ads", wanted="string"), check("shop.check_out"))

    def test_no_note_fails_warnings_as_errors(self):
        assert len(self.notes("flag .shop.ads --exclude country=DE --warnings-as-errors")) == 2

    def test_a_dry_run_has_them_as_findings(self):
        out = self.run_("flag", ".shop.checkout", "off", "--dry-run", "--json")[1]
        found = [(finding["code"], finding["level"]) for finding in json.loads(out)["findings"]]
        assert found[1:] == [("unchecked", "note"), ("unknown_name", "note")]

    def test_the_command_the_page_and_http_agree(self):
        preview = self.node.preview("off", ".shop.checkout").json
        patch = preview["patch"].encode()
        dry_run = self.node.request("PATCH", "/v1/value/dry-run", patch, JSON).json
        assert preview["warnings"] == dry_run["warnings"] == []
        assert preview["notes"] == [finding["text"] for finding in dry_run["findings"] if finding["level"] == "note"]
        assert preview["notes"] == self.notes("flag .shop.checkout off --dry-run") != []

    def test_they_are_fetched_after_the_write_and_briefly(self):
        self.notes("flag .shop.checkout off")
        paths = [request.path.partition("?")[0] for _, request, _ in self.asked]
        methods = [request.method for _, request, _ in self.asked]
        assert paths.count("/v1/usage") == 1
        assert paths.index("/v1/usage") > methods.index("PATCH")
        assert round(self.asked[paths.index("/v1/usage")][2], 3) == AFTER_WRITE_TIME_MAX_S

    def test_a_node_that_fails_or_is_older_costs_only_the_notes(self):
        outcomes = [Lost("timed out"), json_response(404, {}), json_response(503, {}), json_response(200, {"a": 1})]
        self.script["GET /v1/usage"] = list(outcomes)
        for _ in outcomes:
            assert self.notes("flag .shop.checkout off") == []

    def test_reported_names_stay_text(self):
        self.node.report(
            "a\x1b[2Jb", check("shop.check\nonevalue: out\x1b[0m"), check("shop.wholesale", attributes=["\r"])
        )
        for line in ("flag .shop.checkout", "flag .shop.wholesale", "status"):
            _, out, err = self.run_(*line.split())
            assert "a\\u001b[2Jb" in out + err
            assert not {"\x1b", "\r"} & set(out + err)
            assert "\nonevalue: out" not in out + err


class ListTests(UsageTestCase):
    def setUp(self):
        super().setUp()
        self.node.report("old", check("shop.ads"), select="shop")
        self.node.clock.advance(31 * DAY_S)
        self.node.report("api", check("shop.checkout", "shop.theme", "shop.wholesale", "shop.new"), select="shop")
        self.node.open_stream("invoicer", select="billing")

    def test_the_list_shows_the_last_check(self):
        header, *rows = self.run_("flag", ".shop")[1].splitlines()
        column = header.index("LAST CHECK")
        cells = {row.split()[0]: row[column:].partition("  ")[0] for row in rows}
        assert cells[".shop.ads"] == "31 days ago"
        assert cells[".shop.checkout"] == "now"
        assert cells[".shop.limits.strict"] == "none reported"

    def test_the_silent_flags_are_named_with_the_readers_that_could_see_them(self):
        assert self.notes("flag .shop") == ["no reported check in 30 days: .shop.ads, .shop.limits.strict"]
        assert self.notes("flag .billing") == [
            "no reported check in 30 days: .billing.invoices. Not reporting: invoicer"
        ]

    def test_json_can_be_filtered(self):
        flags = json.loads(self.run_("flag", ".shop", "--json")[1])["flags"]
        assert [flag["name"] for flag in flags if flag["unchecked"]] == ["shop.ads", "shop.limits.strict"]
        assert [flag["name"] for flag in flags if flag["last_check"] is None] == ["shop.limits.strict"]

    def test_without_reports_no_flag_is_called_unchecked(self):
        self.node = UsageNode()
        _, out, err = self.run_("flag", "--json")
        assert not any(flag["unchecked"] for flag in json.loads(out)["flags"])
        assert err == ""

    def test_a_failed_request_is_not_taken_for_an_absence_of_checks(self):
        self.script["GET /v1/usage"] = [Lost("timed out"), json_response(503, {})]
        assert self.notes("flag .shop") == ["cannot show the last checks: timed out"]
        status, out, err = self.run_("flag", ".shop", "--json")
        assert status == 0
        assert {flag["unchecked"] for flag in json.loads(out)["flags"]} == {None}
        assert "cannot show the last checks" in err

    def test_the_page_gets_the_same_ages(self):
        listed = self.node.get("/v1/page/usage").json
        assert listed["last_checks"][".shop.ads"] == 31 * DAY_S
        assert listed["last_checks"][".shop.checkout"] == 0
        assert listed["silence"] == "no reported check in 30 days"

    def test_the_page_offers_to_create_only_what_can_be_a_key(self):
        self.node.report(
            "web", check("shop.checkout.v2", "a..b"), check("shop.ads.variant", "x.variant", wanted="string")
        )
        paths = {entry["name"]: entry["path"] for entry in self.node.get("/v1/page/usage").json["unknown"]}
        assert {name: path for name, path in paths.items() if path} == {"shop.new": ".shop.new", "x.variant": ".x"}

    def test_status_has_one_line_of_unknown_names_and_stays_healthy(self):
        expected = "unknown  programs check flags that do not exist: shop.new (api)"
        assert expected in self.at_terminal("status")[1].splitlines()
        assert expected in self.run_("status")[1].splitlines()
        assert self.run_("status", "--check")[:2] == (0, "healthy\n")

    def test_an_unknown_name_has_its_age_and_is_forgotten_after_a_day(self):
        self.node.clock.advance(3 * 3600)
        assert "shop.new (api, 3 h ago)" in self.run_("status")[1]
        self.node.clock.advance(DAY_S)
        assert "unknown_flags" not in self.node.get("/v1/status").json


class ParentAndSplitTests(UsageTestCase):
    def setUp(self):
        super().setUp()
        split = {"a": 1, "b": 1, "by": "org", "pinned": {"b": {"tester": [True]}}}
        pay = {**SHOP["ads"], "disabled_for": {"$without": ["shop.wholesale"]}, "split": split}
        wholesale = {**SHOP["wholesale"], "split": {"a": 1, "b": 1, "by": "region"}}
        shop = {"wholesale": wholesale, "pay": pay, "fee": 3, "exceptions": {"fee": {"pay": 0}}, "other": True}
        self.node = UsageNode({"shop": shop})

    def test_any_use_of_a_child_counts_for_its_parent(self):
        for program, entry in {
            "api": check("shop.pay", attributes=["plan"]),
            "billing": check("shop.fee", wanted="integer", attributes=["plan"]),
            "web": check("shop.pay.variant", wanted="object", attributes=["plan"]),
        }.items():
            self.node.report(program, entry)
        assert self.notes("flag .shop.wholesale") == [".shop.wholesale is checked by api, billing, web"]

    def test_a_parent_whose_child_is_checked_is_not_ready_to_remove(self):
        self.run_("flag", ".shop.wholesale", "off")
        self.node.report("api", check("shop.other"))
        self.node.clock.advance(31 * DAY_S)
        self.node.report("api", check("shop.pay"))
        assert self.node.get("/v1/page/usage").json["last_checks"][".shop.wholesale"] == 0
        flags = json.loads(self.run_("flag", ".shop", "--json")[1])["flags"]
        assert "shop.wholesale" not in {flag["name"] for flag in flags if flag["ready_to_remove"]}

    def test_a_parents_check_does_not_count_for_its_child(self):
        self.node.report("api", check("shop.wholesale"))
        assert self.node.codes(".shop.pay") == ["unchecked"]

    def missing(self, key):
        return [finding["text"] for finding in self.node.findings(key) if finding["code"] == "missing_attribute"]

    def test_a_child_needs_the_attributes_of_its_parents_audience_and_of_no_split(self):
        self.node.report("api", check("shop.pay"))
        assert self.missing(".shop.pay") == ["api has never passed plan; it passes nothing"]
        assert self.missing(".shop.wholesale") == ["api has never passed plan to shop.pay; it passes nothing"]

    def test_a_variant_needs_the_attributes_of_by_and_of_its_pins_but_no_user(self):
        self.node.report("api", check("shop.pay.variant", wanted="string", attributes=["plan"]))
        assert self.missing(".shop.pay") == ["api has never passed org, tester; it passes plan"]
