"""A command says which part of its output a node has failed to provide, and why. A write succeeds without that part."""

import json
import shlex

from tests.support.cli.command_in_memory import json_response
from tests.support.cli.flag_command import FlagTestCase

FACTS = "GET /v1/page/keys"
FORECAST = "POST /v1/page/preview"
STATUS = "GET /v1/status"
USAGE = "GET /v1/usage"
FLEET = "GET /v1/fleet"
HISTORY = "GET /v1/history"

WHY = "the proxy forbids this route"


class OmissionTestCase(FlagTestCase):
    def setUp(self):
        super().setUp()
        self.hold({"enabled": True, "enabled_for": {"percent": 10}})

    def without(self, route, line, status, stdin=b""):
        """Run a command while a route fails. Return its output, and the one note that gives the reason."""
        self.script[route] = [json_response(403, {"detail": WHY})] * 10
        found, out, err = self.run_(*shlex.split(line), stdin=stdin)
        assert found == status, err
        [note] = [each for each in err.splitlines() if WHY in each]
        return out, note


class ReadTests(OmissionTestCase):
    def test_a_complete_read_has_no_note(self):
        for line in ("", "--json", ".shop.nav", ".shop.nav --json"):
            assert self.flag(line)[1] == ""

    def test_a_list_without_the_last_changes_fails(self):
        out, note = self.without(FACTS, "flag", 1)
        assert ".shop.nav" in out
        assert "last changes" in note

    def test_the_json_of_one_flag_fails_without_its_last_change(self):
        out, _ = self.without(FACTS, "flag .shop.nav --json", 1)
        assert json.loads(out)["on"] is True

    def test_a_flag_without_its_forecast_fails(self):
        out, note = self.without(FORECAST, "flag .shop.nav", 1)
        assert "10%" in out
        assert "forecast" in note

    def test_a_flag_without_its_overrides_fails(self):
        out, note = self.without(STATUS, "flag .shop.nav", 1)
        assert "10%" in out
        assert "overrides" in note

    def test_checks_that_were_refused_are_unknown(self):
        out, _ = self.without(USAGE, "flag --json", 0)
        assert json.loads(out)["flags"][0]["unchecked"] is None

    def test_a_flag_names_its_missing_checks(self):
        assert "which programs" in self.without(USAGE, "flag .shop.nav", 0)[1]

    def test_members_names_its_missing_problems(self):
        assert "problems" in self.without(FLEET, "members", 0)[1]


class WriteTests(OmissionTestCase):
    def test_a_kill_is_written_before_its_forecast_is_requested(self):
        assert "forecast" in self.without(FORECAST, "flag .shop.nav off --for 1h", 0)[1]
        assert self.nav["enabled"] is False
        methods = [request.method for _, request, _ in self.asked]
        assert methods.index("PATCH") < methods.index("POST")

    def test_a_kill_succeeds_without_a_count_of_the_nodes(self):
        assert "count the nodes" in self.without(FLEET, "flag .shop.nav off", 0)[1]
        assert self.nav["enabled"] is False

    def test_a_dry_run_names_its_missing_forecast(self):
        assert "forecast" in self.without(FORECAST, "flag .shop.nav 50% --for 1h --dry-run", 0)[1]

    def test_a_plan_that_removes_a_flag_names_its_missing_checks(self):
        _, note = self.without(USAGE, "apply - --prune --overwrite .shop --yes --dry-run", 0, stdin=b"{}")
        assert "still check" in note

    def test_on_names_the_missing_history_of_a_schedule(self):
        self.hold({"enabled": False, "enabled_for": {"percent": 10}, "schedule": {}})
        assert "scheduled end" in self.without(HISTORY, "flag .shop.nav on", 0)[1]
        assert self.nav["enabled"] is True
