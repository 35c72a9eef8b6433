"""Parse the time of a step. A pattern decides, because `datetime.fromisoformat` differs between Python's releases."""

import re
from datetime import datetime

EXAMPLE_TIME = "2027-01-12T09:00+01:00"

_TIME = re.compile(
    r"""
    \d{4} (?: -\d\d-(?!00)\d\d | \d\d(?!00)\d\d | -W\d\d (?:-\d)? | W\d\d\d? )  # Python accepts 00T24
    (?: \D \d\d (?: :?\d\d (?: :?\d\d (?:[.,]\d+)? )? )?  # only seconds have a fraction
        (?: \ ? (?: Z | [+-]\d\d (?: :?\d\d (?: :?\d\d )? )? ) )?
    )?
    """,
    re.ASCII | re.VERBOSE,
)


def parsed_time(text: str) -> datetime | None:
    """Parse an ISO 8601 time, which may lack its offset."""
    if not (_TIME.fullmatch(text) and text.isprintable()):
        return None
    try:
        return datetime.fromisoformat(text)
    except ValueError:
        return None
