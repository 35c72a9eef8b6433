"""The judge's errors on a few seeds. docs/internals/judge.md has the rates of many."""

from statistics import mean

import pytest

from tests.simulation.judge import bad_values, events
from tests.simulation.judge.rates import wrong_percent

SEEDS = range(2, 12)


def wrong(histories, **options):
    return mean(wrong_percent(history, size, SEEDS, **options) for history in histories for size in (1, 3, 10))


def test_routine_events_stop_no_good_value():
    routine = (events.rolling_deployment, events.all_at_once_deployment, events.member_restart, events.cron_job)
    assert wrong(routine) == 0


def test_with_a_check_any_event_rarely_stops_a_good_value():
    assert wrong(set(events.HARMLESS) - {events.busy_fleet}, has_checks=True) <= 3


@pytest.mark.parametrize("has_checks", [False, True])
def test_a_value_that_is_fatal_at_once_never_passes(has_checks):
    fatal = (bad_values.crash_on_read, bad_values.crash_from_cache, bad_values.freeze)
    fatal += (bad_values.crash_after_migration, bad_values.crash_after_false_start)
    assert wrong(fatal, has_checks=has_checks) == 0


def test_a_slow_or_partial_crash_rarely_passes():
    assert wrong((bad_values.crash_at_half, bad_values.crash_late, bad_values.a_third_on_read)) <= 5
