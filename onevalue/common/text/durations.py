"""Format durations. The spellings differ, because they serve tables, sentences, options and stored messages."""

from onevalue.common.text.option_values import SECONDS
from onevalue.common.text.wording import counted

EXACT_COUNT_MAX = 180  # a reader would have to convert more of one unit


def span(seconds: object) -> str:
    """Format a duration, such as "5 min" or "3 days", or a dash if it is not a number."""
    if not isinstance(seconds, int | float):
        return "-"
    count, unit = _in_rough_unit(seconds)
    return f"{int(count)} {unit}"


def time_left(seconds: float) -> str:
    """Format the time until a deadline. Unlike `span` it rounds, so that 4 h do not become "3 h" after a second."""
    count, unit = _in_rough_unit(seconds)
    return f"{round(count)} {unit}"


def ago(seconds: float) -> str:
    """Format an age, such as "5 min ago". Clock skew can make it "in the future"."""
    return f"{span(seconds)} ago" if seconds > -1 else "in the future"


def coarse_duration(seconds: float | None) -> str:
    """Format a duration in few steps, because open web UIs receive every change of the text; "" if it is short."""
    if seconds is None or seconds < 10:
        return ""
    for unit in ("h", "min"):
        if seconds // SECONDS[unit] == 1:
            return f"1 {unit}"
    return span(seconds - seconds % 10)


def exact_duration(seconds: float) -> str:
    """Format a duration as it was probably typed: "14 d", "90 min"."""
    count, unit = _in_exact_unit(seconds, "d", "h", "min", "s")
    return f"{count:.10g} {unit}"


def duration_in_words(seconds: float) -> str:
    """Format a duration for a sentence: "14 days", "90 minutes", and "about 40 hours" for 2403 minutes."""
    count, unit = _in_exact_unit(seconds, "day", "hour", "minute", "second")
    for larger in ("day", "hour", "minute"):
        if count > EXACT_COUNT_MAX and seconds >= 2 * SECONDS[larger]:
            return f"about {counted(round(seconds / SECONDS[larger]), larger)}"
    return counted(int(count), unit)


def duration_as_option(seconds: float) -> str:
    """Format a duration for a command line: "14d", "90m"."""
    if not seconds:
        return "0s"
    count, unit = _in_exact_unit(seconds, "d", "h", "m", "s")
    return f"{count:g}{unit}"


def _in_rough_unit(seconds: float) -> tuple[float, str]:
    """Convert to the largest unit that fits twice. A negative duration becomes 0."""
    for unit in ("days", "h", "min"):
        if seconds >= 2 * SECONDS[unit]:
            return seconds / SECONDS[unit], unit
    return max(0, seconds), "s"


def _in_exact_unit(seconds: float, *units: str) -> tuple[float, str]:
    """Convert to the first unit that leaves no remainder, or else to the last."""
    unit = next((unit for unit in units if seconds % SECONDS[unit] == 0), units[-1])
    return seconds / SECONDS[unit], unit
