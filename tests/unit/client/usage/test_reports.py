"""What a report says, and when it is sent."""

import json
import random
from enum import Enum

from twisted.trial.unittest import SynchronousTestCase

from onevalue import FixedFlags
from onevalue.client.plans import NotSent
from onevalue.client.responses import Response
from onevalue.client.usage import contents, recorder
from onevalue.client.usage.contents import UNKNOWN_MAX, UNKNOWN_PER_GROUP_MAX, contents_of
from onevalue.client.usage.reports import PAUSE_S, REFUSED_PAUSE_S, Reports
from onevalue.common.protocol.usage_report import ATTRIBUTES_MAX, REPEAT_INTERVAL_S
from onevalue.common.version import RELEASE
from onevalue.features.usage.messages import parse_report
from tests.support.features.usage_node import DOCUMENT

OK = Response(200, None, b"{}")


class ContentsTests(SynchronousTestCase):
    def setUp(self):
        self.flags = FixedFlags(json.loads(json.dumps(DOCUMENT)))

    def contents(self):
        found = json.loads(json.dumps(contents_of(self.flags._recorder)))
        parse_report({"program": "api", **found}, 0)
        return found

    def names(self):
        return [name for entry in self.contents()["checks"] for name in entry["names"]]

    def test_it_has_the_type_the_boolean_defaults_and_the_names_of_attributes(self):
        self.flags.enabled("shop.checkout")
        self.flags.enabled("shop.checkout", default=True)
        self.flags.enabled(".shop.ads")
        self.flags.enabled(".shop.ads", "ann")
        self.flags.enabled(".shop.ads", "ann", plan="pro", country=None)
        self.flags.variant("shop.theme", targetingKey="ann")
        self.flags.get("shop.order_limit", 1, user_="x")
        assert [list(entry.values()) for entry in self.contents()["checks"]] == [
            ["boolean", False, [], ["shop.checkout"]],
            ["boolean", True, [], ["shop.checkout"]],
            ["boolean", False, ["plan", "targetingKey"], ["shop.ads"]],
            ["string", None, ["targetingKey"], ["shop.theme.variant"]],
            ["integer", None, ["user", "user_"], ["shop.order_limit"]],
        ]

    def test_a_missing_setting_is_sent_as_its_group_until_it_exists(self):
        for default in (5, False, None):
            self.flags.get("shop.limits.acme.rps", default)
        assert self.contents() == {"checks": [], "missing_in": ["shop.limits"], "partial": False}
        self.flags.value["shop"]["limits"]["acme"] = {"rps": 1}
        self.flags.get("shop.limits.acme.rps", 5)
        assert set(self.names()) == {"shop.limits.acme.rps"}

    def test_a_missing_flag_is_sent_only_if_it_looks_like_an_identifier(self):
        for name in ("shop.check_out", "beta.ann@example.com", "beta.1234", "shop." + "x" * 100, "a b"):
            self.flags.enabled(name)
        self.flags.variant("shop.colour")
        self.flags.get("shop.size.variant", 5)
        assert sorted(self.names()) == ["shop.check_out", "shop.colour.variant", "shop.size.variant"]
        assert self.contents()["missing_in"] == ["", "shop"]

    def test_missing_flags_are_bounded_by_group_and_in_all(self):
        self.flags.value = {f"team{number}": {"a": 1} for number in range(12)}
        for group in self.flags.value:
            for number in range(UNKNOWN_PER_GROUP_MAX + 1):
                self.flags.enabled(f"{group}.user{number}")
        assert sum(name.startswith("team0.") for name in self.names()) == UNKNOWN_PER_GROUP_MAX
        assert len(self.names()) == UNKNOWN_MAX

    def test_names_that_are_built_from_users_leave_room_for_real_ones(self):
        self.patch(recorder, "MISSING_NAMES_MAX", 3)
        self.patch(recorder, "RECORDED_NAMES_MAX", 5)
        for number in range(50):
            self.flags.get(f"shop.limits.user{number}")
        self.flags.get("billing.typo")
        self.flags.enabled("shop.checkout")
        assert self.contents()["missing_in"] == ["billing", "shop.limits"]
        assert self.names() == ["shop.checkout"]
        assert not self.contents()["partial"]

    def test_each_bound_on_existing_names_makes_the_report_partial(self):
        for module, bound, value in (
            (recorder, "RECORDED_NAMES_MAX", 1),
            (contents, "REPORTED_NAMES_MAX", 1),
            (contents, "REPORT_SIZE_MAX", contents._FRAME_SIZE_MAX + 90),
            (contents, "NAME_LENGTH_MAX", len("shop.ads")),
        ):
            self.setUp()
            patch = self.patch(module, bound, value)
            self.flags.enabled("shop.ads")
            self.flags.enabled("shop.checkout")
            assert self.names() == ["shop.ads"], bound
            assert self.contents()["partial"], bound
            patch.restore()

    def test_odd_and_further_attributes_become_a_star(self):
        self.flags.enabled("shop.ads", **{"ann@example.com": True, "größe": 1})
        self.flags.enabled("shop.checkout", **{f"a{number}": 1 for number in range(100)})
        odd, many = (entry["attributes"] for entry in self.contents()["checks"])
        assert odd == ["größe", "*"]
        assert many[ATTRIBUTES_MAX:] == ["*"]

    def test_any_default_and_an_enums_name_work(self):
        name = Enum("Name", {"ADS": "shop.missing"}, type=str).ADS
        for default in (None, [], "acme"):
            assert self.flags.enabled(name, default=default) is default
        assert self.contents()["checks"] == [
            {"type": "boolean", "default": None, "attributes": [], "names": ["shop.missing"]}
        ]


class ScheduleTests(SynchronousTestCase):
    def setUp(self):
        self.flags = FixedFlags(DOCUMENT)
        self.reports = Reports(self.flags._recorder, "api\udcff", "shop", "p1", random.Random(1))
        self.reports.note_stream("http://n1", 0.0)
        self.now_s = 0.0

    def times_of_reports(self, duration_s, outcome=OK):
        times_s = []
        end_s = self.now_s + duration_s
        while self.now_s < end_s:
            if self.reports.due(self.now_s):
                times_s.append(self.now_s)
                self.reports.note_outcome(outcome, self.now_s)
            self.now_s += PAUSE_S
        return times_s

    def test_programs_that_start_together_report_at_different_times_within_five_seconds(self):
        rng = random.Random(1)
        pauses_s = [Reports(self.flags._recorder, "api", None, "", rng).first_pause_s for _ in range(100)]
        assert {int(pause_s) for pause_s in pauses_s} == {0, 1, 2, 3, 4}

    def test_it_repeats_within_five_minutes(self):
        first, second = self.times_of_reports(REPEAT_INTERVAL_S + PAUSE_S)
        assert first == 0
        assert 240 <= second <= REPEAT_INTERVAL_S

    def test_only_a_new_fact_or_stream_is_reported_earlier(self):
        self.times_of_reports(8)
        for cause, count in (
            (lambda: self.flags.enabled("shop.ads"), 1),
            (lambda: self.flags.enabled("shop.ads"), 0),
            (lambda: self.flags._recorder.use(self.flags._recorder.flags), 0),
            (self.flags._recorder.note_raw_read, 1),
            (lambda: self.reports.note_stream("http://n1", 0.0), 0),
            (lambda: (self.reports.note_disconnection(), self.reports.note_stream("http://n1", 0.0)), 1),
        ):
            cause()
            assert len(self.times_of_reports(8)) == count

    def test_a_failure_is_retried_with_growing_pauses(self):
        assert self.times_of_reports(120, NotSent("refused")) == [0, 4, 8, 20, 48, 108]

    def test_a_proxy_that_refuses_reports_gets_neither_new_facts_nor_the_last_report(self):
        refusal = Response(403, None, b"")
        self.times_of_reports(8, refusal)
        self.flags.enabled("shop.ads")
        assert self.times_of_reports(0.7 * REFUSED_PAUSE_S, refusal) == []
        assert self.reports.last(self.now_s) is None
        assert self.times_of_reports(0.3 * REFUSED_PAUSE_S) != []
        assert json.loads(self.reports.last(self.now_s).body)["ended"] == "p1"

    def test_it_says_for_how_long_the_stream_has_been_open(self):
        self.reports.note_stream("http://n1", 50.0)
        assert json.loads(self.reports.due(70.5).body)["connected_s"] == 70
        self.reports.note_disconnection()
        self.reports.note_stream("http://n2", 80.0)
        assert json.loads(self.reports.due(83.0).body)["connected_s"] == 3

    def test_a_name_that_is_not_unicode_is_sent_as_in_the_stream(self):
        assert json.loads(self.reports.due(0).body)["program"] == "api?"

    def test_it_has_the_version_of_this_release(self):
        assert json.loads(self.reports.due(0).body)["version"] == RELEASE
