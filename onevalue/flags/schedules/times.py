"""Parse the time of a step. A pattern decides, because `datetime.fromisoformat` differs between Python's releases."""

import re
from datetime import datetime, time, timedelta

EXAMPLE_TIME = "2027-01-12T09:00+01:00"

_TIME = re.compile(
    r"""
    \d{4} (?: -\d\d-\d\d | \d{4} | -W\d\d (?:-\d)? | W\d\d\d? )
    (?: \D (?P<hour>\d\d) (?: :?\d\d (?: :?\d\d (?:[.,]\d+)? )? )?  # only seconds have a fraction
        (?: \ ? (?: Z | [+-]\d\d (?: :?\d\d (?: :?\d\d )? )? ) )?
    )?
    """,
    re.ASCII | re.VERBOSE,
)


def parsed_time(text: str) -> datetime | None:
    """Parse an ISO 8601 time, which may lack its offset."""
    match = _TIME.fullmatch(text)
    if match is None or not text.isprintable():
        return None
    try:
        if match["hour"] != "24":
            return datetime.fromisoformat(text)
        same_day = datetime.fromisoformat(text[: match.start("hour")] + "00" + text[match.end("hour") :])
        return same_day + timedelta(days=1) if same_day.time() == time(0) else None
    except ValueError, OverflowError:
        return None
