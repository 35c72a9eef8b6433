"""Say what programs get in each period of a forecast."""

from collections.abc import Iterable, Iterator
from typing import Any

from onevalue.common.text.escaping import ellipsized
from onevalue.document.paths import ABSENT, Path, find, with_key, with_keys
from onevalue.document.values import Value, canonical, is_same
from onevalue.features.schedules.forecast import Period
from onevalue.features.schedules.forecast_tables import Result, clauses_of
from onevalue.flags.audiences.flag_audience import segments_named_by
from onevalue.flags.audiences.parents import parent_paths
from onevalue.flags.controls import describe, is_boolean, is_on, off_with_parent
from onevalue.flags.export.exported_document import Export
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.export.partial_documents import flag_with
from onevalue.flags.schedules.steps import PERCENT_FIELD, SWITCH_FIELD, is_enabled
from onevalue.flags.segments import audience_of
from onevalue.flags.shapes import SCHEDULE, Kind, has_segment_form, is_audience_flag, kind_of

TEXT_LENGTH_MAX = 200


class ForecastResults:
    """Exports one flag at a time. Each export derives from the last, so a large segment is parsed once."""

    def __init__(self) -> None:
        self._last_export: Export | None = None

    def of_periods(
        self, document: Value, key: Path, periods: Iterable[Period], present: ExportedFlag | None
    ) -> Iterator[tuple[Period, Result]]:
        """Describe each value once, because a weekly sale has many periods, but only two audiences.

        `present` is the key's flag in the document, if that is exported already. It saves most other exports.
        """
        known: list[tuple[object, Result]] = []
        for period in periods:
            values = [_without_schedule(value) for _, value in ((key, period.value), *period.parents)]
            facts = (period.overrides, values)  # `==` takes 1 for true, but only an override makes that difference
            result = next((result for other, result in known if other == facts), None)
            if result is None:
                flag = present and _stepped(present, period)
                result = _flag_result(flag) if flag else self.of_value(document, key, period.value, period.parents)
                known.append((facts, result))
            yield period, result

    def of_value(self, document: Value, key: Path, value: Any, parents: Iterable[tuple[Path, Any]] = ()) -> Result:
        if value is ABSENT:
            return Result("not set")
        if isinstance(value, bool):
            return Result("on" if value else "off", value)
        if isinstance(value, dict) and has_segment_form(value, key):
            return Result(ellipsized(audience_of(value, key).describe(), TEXT_LENGTH_MAX))
        flag = None
        if kind_of(value, key) in {Kind.AUDIENCE, Kind.FLAGD}:
            alone = _without_other_segments(flag_with(document, key, value, parents), key)
            self._last_export = Export(alone, self._last_export)
            flag = self._last_export.at(key)
        if flag is None or flag.fault:
            return Result(ellipsized(canonical(value).decode(), TEXT_LENGTH_MAX))
        return _flag_result(flag)


def _without_other_segments(document: Value, key: Path) -> Value:
    """Keep the segments that a flag or its parents name. A group may have thousands."""
    flag = find(document, key)
    family = [flag, *(find(document, parent) for parent in parent_paths(flag, key))]
    names = {name for each in family if is_audience_flag(each) for name in segments_named_by(each)}
    for end, step in enumerate(key):
        table = (*key[:end], "segments")
        segments = find(document, table)
        if isinstance(segments, dict) and step != "segments":
            document = with_key(document, table, {name: segments[name] for name in names if name in segments})
    return document


def _stepped(present: ExportedFlag, period: Period) -> ExportedFlag | None:
    """Return a period's flag if at most its switch and its percentage differ, so that it names the same keys."""
    if present.kind is not Kind.AUDIENCE or period.parents or not is_audience_flag(period.value):
        return None
    if not is_same(_without_step_fields(present.source), _without_step_fields(period.value)):
        return None
    flag = ExportedFlag(present.name, present.path, present.kind, period.value)
    flag.enabled = is_enabled(period.value)
    flag.segments = present.segments
    flag.parents = present.parents
    flag.split = present.split
    return flag


def _without_step_fields(flag: Value) -> Value:
    return with_keys(flag, [(field, ABSENT) for field in (SWITCH_FIELD, PERCENT_FIELD, (SCHEDULE,))])


def _without_schedule(value: Any) -> Any:
    return {**value, SCHEDULE: None} if is_audience_flag(value) else value


def _flag_result(flag: ExportedFlag) -> Result:
    audience = flag.audience
    if audience is None or audience.is_blocked or audience.excluded.is_everyone:
        return Result(_describe_flag(flag), is_on(flag))
    percent = audience.included.percent
    if off := off_with_parent(flag):
        return Result(off, on=False, percent=percent, clauses=clauses_of(flag))
    return Result(_describe_flag(flag), is_on(flag), percent, clauses_of(flag))


def _describe_flag(flag: ExportedFlag) -> str:
    if is_boolean(flag) and not is_on(flag) and flag.definition["state"] == "ENABLED":
        return "off"
    audience = flag.audience
    text = describe(flag, "on for" if audience else "on:", is_brief=True)
    if len(text) > TEXT_LENGTH_MAX and audience is not None and is_on(flag):
        if nobody := audience.describe_total_exclusion():
            return f"on for {nobody}"
        kept_out = f", except {audience.excluded.describe()}" if not audience.excluded.is_nobody else ""
        kept_out += audience.describe_parents()
        return f"on for {ellipsized(audience.included.describe(), TEXT_LENGTH_MAX)}{kept_out}"
    return ellipsized(text, TEXT_LENGTH_MAX)
