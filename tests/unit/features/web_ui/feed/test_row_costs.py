"""How much work the web UI's rows cost. tests/unit/test_growth.py only checks that it grows with the document."""

from datetime import UTC, datetime, timedelta
from unittest.mock import patch

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.features.schedules import described_forecasts, forecast
from onevalue.features.schedules.forecast_results import ForecastResults
from onevalue.features.web_ui.feed.row_updates import BATCH_LENGTH_MAX, FIRST_BATCH_LENGTH_MAX
from onevalue.features.web_ui.rows import key_rows
from onevalue.features.web_ui.rows.key_rows import Rows
from onevalue.flags.schedules.refusals import STEPS_MAX
from onevalue.store.journal.history.pages import PAGE_ROWS_MAX, Pages
from tests.support.costs import work
from tests.support.features.page_node import PageNode
from tests.support.flags.examples import on_for

FIRST_SCREEN = "/v1/page/keys?since="
FLAG_COUNT = 10


def sales(step_count, number=0):
    start = datetime(2100, 1, 1, tzinfo=UTC) + timedelta(minutes=number)
    return {(start + timedelta(days=day)).isoformat(): 0 if day % 2 else 100 for day in range(step_count)}


def node_with_steps(step_count):
    flags = {f"f{number}": on_for(percent=10) | {"schedule": sales(step_count, number)} for number in range(FLAG_COUNT)}
    return PageNode({"shop": flags})


def work_of_rows(node):
    node.get(FIRST_SCREEN)  # this reads the history
    return work(lambda: node.get(FIRST_SCREEN))


def calls_for_rows(node, owner, name):
    with patch.object(owner, name, autospec=True, side_effect=getattr(owner, name)) as spy:
        assert node.get(FIRST_SCREEN).status == 200
    return spy.call_count


class ForecastTests(SynchronousTestCase):
    def test_a_full_schedule_costs_no_more_than_fifteen_plain_rows(self):
        plain, full = (work_of_rows(node_with_steps(count)) for count in (0, STEPS_MAX))
        assert full < 15 * plain  # with a write for each step, it is 400 times as much

    def test_a_row_has_one_forecast(self):
        assert calls_for_rows(node_with_steps(STEPS_MAX), described_forecasts, "forecast") == FLAG_COUNT

    def test_steps_need_no_export(self):
        assert calls_for_rows(node_with_steps(STEPS_MAX), ForecastResults, "of_value") == 0

    def test_the_steps_after_an_override_need_no_write(self):
        node = node_with_steps(STEPS_MAX)
        node.override({"shop": {"f0": {"enabled": False}}})
        assert calls_for_rows(node, forecast, "apply_write") == 1

    def test_a_forecast_reads_no_segment_of_another_flag(self):
        def work_with(count):
            flags = {f"f{at}": on_for(segments=[f"s{at}"]) | {"schedule": sales(2)} for at in range(count)}
            segments = {f"s{at}": {"users": ["ann"]} for at in range(count)}
            node = PageNode({"shop": {**flags, "segments": segments}})
            return work(lambda: node.preview("forecast", ".shop.f0"))

        assert work_with(100) < 1.5 * work_with(10)


@pytest.mark.slow
class LargeChangeTests(SynchronousTestCase):
    def setUp(self):
        self.names = [f"f{number}" for number in range(2 * BATCH_LENGTH_MAX)]
        self.node = PageNode({"shop": dict.fromkeys(self.names, on_for(percent=10))})
        self.node.get(FIRST_SCREEN)
        self.node.write("PATCH", {"shop": dict.fromkeys(self.names, on_for(percent=20))})

    def test_the_first_screen_makes_few_rows(self):
        assert calls_for_rows(self.node, Rows, "row") == FIRST_BATCH_LENGTH_MAX

    def test_the_first_screen_does_not_compare_the_rows(self):
        assert calls_for_rows(self.node, Rows, "changes_since") == 0

    def test_a_commit_can_pass_while_the_history_is_read(self):
        assert calls_for_rows(self.node, Pages, "_read_next") > len(self.names) / PAGE_ROWS_MAX

    def test_the_next_change_visits_only_its_own_row(self):
        self.node.get(FIRST_SCREEN)
        self.node.write("PATCH", {"shop": {"f7": {"enabled": False}}})
        assert calls_for_rows(self.node, key_rows, "Source") == 2  # before and after
