"""Helpers for deadlines in components that have no clock. A deadline is a time in seconds, or None if there is none."""


def earliest(*deadlines: float | None) -> float | None:
    found = None
    for each in deadlines:  # faster than `min` over a generator, and this runs for each packet
        if each is not None and (found is None or each < found):
            found = each
    return found
