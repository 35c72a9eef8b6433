"""Put forecasts (forecast.py) into words, for the web UI and for `onevalue flag`.

Times stay numbers, because only the viewer knows its time zone.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import groupby, islice, pairwise, tee
from math import ceil, inf
from operator import itemgetter
from typing import Any, NamedTuple

from onevalue.common.protocol.limits import FOR_MAX_S
from onevalue.document.diffs import changed_paths
from onevalue.document.paths import Path, path_text
from onevalue.document.values import is_same
from onevalue.features.schedules.forecast import Forecast, Period, forecast, has_future, has_own_future, with_parents
from onevalue.features.schedules.forecast_results import ForecastResults
from onevalue.features.schedules.forecast_tables import ForecastTable, Result, period_lines
from onevalue.features.schedules.timetable import overrides_of
from onevalue.flags.audiences.parents import parent_paths
from onevalue.flags.controls import flag_around
from onevalue.flags.export.exported_document import export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.schedules.steps import ScheduledStep, is_enabled
from onevalue.flags.setting_exceptions import is_generated_flag
from onevalue.flags.shapes import EXCEPTIONS, is_inside_segment
from onevalue.store.countdown import Countdown
from onevalue.store.crdt.registers import value_at
from onevalue.store.crdt.stamps import Override, Timer
from onevalue.store.state import State, context_of
from onevalue.writing.ramp_steps import is_step

KEYS_SHOWN_MAX = 5  # of one change
PERIODS_SHOWN_MAX = 8
PERIODS_COMPARED_MAX = 24  # A table has room for more than a sentence has.
ROUNDED_FROM_S = 3600  # The history shows a write's TTL, so a longer extension ends after whole minutes.

Fields = dict[str, object]


class RowForecast(NamedTuple):
    """`fields` has the periods as `forecast`. If they repeat an audience, `brief_forecast` says that audience once."""

    fields: Fields
    dropped_steps: Sequence[ScheduledStep]


class DescribedForecasts:
    def __init__(self, countdown: Countdown, wall_clock: Callable[[], float]) -> None:
        self._countdown = countdown
        self._wall_clock = wall_clock
        self._described = ForecastResults()

    def deadlines_of(self, state: State) -> dict[Override, int]:
        """Return when each override is due, in whole seconds. Setting the machine's clock changes that."""
        return {override: round(self._countdown.until(override.timer)) for override in context_of(state).overrides}

    def of_key(self, state: State, key: Path) -> list[Fields]:
        """Return a key's periods. Each has its `text`, and all but the final one have `until`."""
        return _periods(self._results(state, key, self._forecast(state, key), export(state.value).at(key)))

    def of_row(self, state: State, key: Path, flag: ExportedFlag | None) -> RowForecast:
        own = self._forecast(state, key)
        found, again = tee(self._results(state, key, own, flag))
        periods = _periods(found)
        fields: Fields = {"forecast": periods}
        if sum(period["on"] is True for period in periods) > 1:
            limited = _limited(again, PERIODS_SHOWN_MAX)
            results = [result for _, result in limited]
            table = ForecastTable(results, results, is_detailed=False)
            if table.constant:
                fields["brief_forecast"] = {"periods": _cells(table, limited), "constant": table.constant}
        return RowForecast(fields, own.dropped)

    def of_change(self, before: State, after: State, key: Path = ()) -> list[Fields]:
        """Compare the futures of the keys that a planned write touches.

        `key` is the one that its author has opened. Each other key has a `title`.
        """
        keys = dict.fromkeys(_unit_of(before, after, path) for path in (key, *_touched(before, after)) if path)
        wanted = (each for each in keys if has_future(before, each) or has_future(after, each))
        opened = _unit_of(before, after, key)
        return [
            self._comparison(before, after, each) | ({} if each == opened else {"title": _title(before, after, each)})
            for each in islice(wanted, KEYS_SHOWN_MAX)
        ]

    def extended_ttl(self, state: State, key: Path, extension_s: float) -> float:
        """Return the TTL that keeps a key's value for `extension_s` longer than its overrides do."""
        now = self._wall_clock()
        periods = forecast(state, key, self._countdown.until, now).periods
        present = periods[0].value
        end = next(period.start for period in periods if not (period.overrides and is_same(period.value, present)))
        unit_s = 60 if extension_s >= ROUNDED_FROM_S else 1
        left_s = ceil((end - now) / unit_s) * unit_s
        return min(left_s + extension_s, FOR_MAX_S)

    def _comparison(self, before: State, after: State, key: Path) -> Fields:
        old = self._forecast(before, key)
        new = self._forecast(after, key)
        is_killed = not is_enabled(value_at(after.view.permanent, key))
        lost = [
            *_dropped_steps(old, new, is_killed=is_killed),
            *_removed_steps(old, new),
            *self._lost_overrides(before, after, old, new),
        ]
        old_periods, old_lines = tee(self._results(before, key, old))
        new_periods, new_lines = tee(self._results(after, key, new))
        return {
            "path": path_text(key),
            "now": _periods(old_periods),
            "after": _periods(new_periods),
            **_table(old_lines, _without_new_authors(before, new_lines)),
            "lost": lost,
            "next_raise": next((step.text for step in new.steps if not step.is_end), None),
        }

    def _forecast(self, state: State, key: Path) -> Forecast:
        ramps = {override.timer for override in overrides_of(state, key) if is_step(state, override)}

        def deadline(timer: Timer) -> float:
            return inf if timer in ramps else self._countdown.until(timer)  # a ramp's command renews its override

        return forecast(state, key, deadline, self._wall_clock())

    def _results(
        self, state: State, key: Path, found: Forecast, flag: ExportedFlag | None = None
    ) -> Iterator[tuple[Period, Result]]:
        values = {period.overrides: period.value for period in found.periods}  # no step changes the parents
        paths = {path for value in values.values() for path in parent_paths(value, key)}
        parents = {path: self._forecast(state, path) for path in sorted(paths) if has_own_future(state, path)}
        return self._described.of_periods(state.value, key, with_parents(found, parents), flag)

    def _lost_overrides(self, before: State, after: State, old: Forecast, new: Forecast) -> Iterator[Fields]:
        """Yield each temporary write that programs would have read, unless one with its value lasts as long."""
        until = self._countdown.until
        lasting: dict[tuple[Path, bytes], float] = {}
        for override in sorted(new.overrides, key=lambda override: until(override.timer)):
            lasting[override.path, override.text] = until(override.timer)
        lost: dict[Timer, Override] = {}
        for override in sorted(old.overrides - new.overrides):
            if lasting.get((override.path, override.text), -inf) < until(override.timer):
                lost[override.timer] = override
        for timer, override in lost.items():
            if is_step(before, override):
                yield {"text": f"this ends the ramp by {_author_of(override)}"}
            else:
                verb = "hides" if override in context_of(after).overrides else "replaces"
                text = f"this {verb} a temporary change by {_author_of(override)} that would end"
                yield {"text": text, "at": until(timer)}


def describe_key(state: State, path: Path) -> str:
    """Say what programs get for the flag around a key: `.shop.nav is off`."""
    key = _unit_of(state, state, path)
    result = ForecastResults().of_value(state.value, key, value_at(state.value, key))
    return f"{path_text(key)} is {result.text}"


def _touched(before: State, after: State) -> Iterator[Path]:
    yield from sorted(override.path for override in context_of(before).overrides ^ context_of(after).overrides)
    yield from changed_paths(before.view.permanent, after.view.permanent)


def _title(before: State, after: State, key: Path) -> str:
    if any(is_generated_flag(state.value, key) for state in (before, after)):
        return "Who gets the exception"
    if EXCEPTIONS in key[-3:]:
        return "The value of the exception"
    return path_text(key)[1:]


def _unit_of(before: State, after: State, path: Path) -> Path:
    """Return the flag or the segment that has a key, or else the key."""
    if is_inside_segment(path):
        return path[: path.index("segments") + 2]
    return min((flag_around(state.value, path) for state in (before, after)), key=len)


def _dropped_steps(old: Forecast, new: Forecast, *, is_killed: bool) -> Iterator[Fields]:
    """Yield the steps that stay in the schedule, but will not happen. `is_killed` means permanently off."""
    condition = "unless someone turns the flag on first, " if is_killed else ""
    for step in new.dropped:
        if step not in old.dropped:
            yield {"text": f"{condition}the nodes will drop {step.title} that is scheduled for", "at": step.at}


def _removed_steps(old: Forecast, new: Forecast) -> Iterator[Fields]:
    old_steps = {*old.steps, *old.dropped}
    new_steps = {*new.steps, *new.dropped}
    added = new_steps - old_steps
    for step in sorted(old_steps - new_steps):
        verb = "cancels"
        if any(other.at == step.at for other in added):
            verb = "replaces"
        elif any(other.has_effect_of(step) for other in added):
            verb = "moves"
        yield {"text": f"this {verb} {step.title} that is scheduled for", "at": step.at, "step": step.time}


def _author_of(override: Override) -> str:
    return override.stamp.author or f"someone on {override.stamp.host}"


def _without_new_authors(before: State, results: Iterable[tuple[Period, Result]]) -> Iterator[tuple[Period, Result]]:
    """Whoever confirms a change knows its author."""
    for period, result in results:
        yield period._replace(overrides=period.overrides & context_of(before).overrides), result


def _periods(results: Iterable[tuple[Period, Result]]) -> list[Fields]:
    brief = ((period, Result(result.text, result.on)) for period, result in _with_whole_waits(results))
    return _joined(_limited(brief, PERIODS_SHOWN_MAX))


def _with_whole_waits(results: Iterable[tuple[Period, Result]]) -> Iterator[tuple[Period, Result]]:
    """A child that is off first itself and then through a parent does not change in between."""
    for is_off, run in groupby(results, key=lambda pair: pair[1].on is False and pair[1].percent is not None):
        if not is_off:
            yield from run
            continue
        wait = [*run]
        has_one_reason = len({result.text for _, result in wait}) == 1
        yield from wait if has_one_reason else ((period, Result("off", on=False)) for period, _ in wait)


def _limited(results: Iterable[tuple[Period, Result]], runs_max: int) -> list[tuple[Period, Result]]:
    """Stop after this many runs of equal results, because describing each costs an export."""
    runs = [[*run] for _, run in islice(groupby(results, key=itemgetter(1)), runs_max + 2)]
    if len(runs) > runs_max + 1:
        first_omitted, _ = runs[runs_max][0]
        runs[runs_max:] = [[(first_omitted, Result("further changes"))]]
    return [pair for run in runs for pair in run]


def _joined(results: Iterable[tuple[Period, Result]]) -> list[Fields]:
    """Join the periods that read the same. `by` has the authors of the overrides that end with one."""
    runs = [(result, [period for period, _ in run]) for result, run in groupby(results, key=itemgetter(1))]
    listed: list[Fields] = [{"text": result.text, "on": result.on} for result, _ in runs]
    for fields, ((_, periods), (_, [following, *_])) in zip(listed, pairwise(runs), strict=False):
        ended = {override for period in periods for override in period.overrides} - following.overrides
        fields.update(until=following.start, by=sorted({*map(_author_of, ended)}))
    return listed


def _table(now: Iterable[tuple[Period, Result]], after: Iterable[tuple[Period, Result]]) -> Fields:
    """Go into detail only if the change would otherwise not show, as when it raises a flag that is off."""
    sides = [_limited(side, PERIODS_COMPARED_MAX) for side in (now, after)]
    table = _table_fields(sides, is_detailed=False)
    if not table["is_altered"]:
        detailed = _table_fields(sides, is_detailed=True)
        table = detailed if detailed["is_altered"] else table
    if not any("until" in line for line in table["lines"]):  # its overrides and steps have no effect
        table["is_altered"] = False
    return table


def _table_fields(sides: list[list[tuple[Period, Result]]], *, is_detailed: bool) -> dict[str, Any]:
    now, after = ([result for _, result in side] for side in sides)
    table = ForecastTable(now, after, is_detailed=is_detailed)
    old, new = (_cells(table, side) for side in sides)
    lines = [*period_lines(old, new)]
    return {
        "audience_changes": table.audience_changes,
        "lines": lines,
        "constant": table.constant,
        "is_altered": bool(table.audience_changes) or any(line["differs"] for line in lines),
    }


def _cells(table: ForecastTable, results: Iterable[tuple[Period, Result]]) -> list[Fields]:
    return _joined((period, Result(table.cell(result))) for period, result in results)
