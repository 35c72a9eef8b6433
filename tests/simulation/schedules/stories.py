"""What people do to a flag that is at 20%, and is scheduled for 60%."""

from dataclasses import dataclass

PERSON = "oncall"
FIRST_PERCENT = 20
SCHEDULED_PERCENT = 60

ON = {"enabled": True}
OFF = {"enabled": False}


def _percent(percent):
    return {"enabled_for": {"percent": percent}}


@dataclass(frozen=True)
class Story:
    """One write by a person, shortly before or after the step's time.

    Attributes:
        is_kill: whether it cancels the raise.
        first: the percentage at the start.
        percent: where the flag ends up if the raise does not change it.
        then: a second write, at the same node.
        has_end: the flag's step is an end, instead of the raise.
    """

    patch: dict | None = None
    is_temporary: bool = False
    is_kill: bool = False
    first: float = FIRST_PERCENT
    percent: float = FIRST_PERCENT
    then: dict | None = None
    has_end: bool = False


STORIES = {
    "untouched": Story(),
    "off": Story(OFF, is_kill=True),
    "off_and_on": Story(OFF, is_kill=True, then=ON),
    "briefly_off": Story(OFF, is_temporary=True, is_kill=True),
    "lowered": Story(_percent(5), is_kill=True, percent=5),
    "briefly_lowered": Story(_percent(5), is_temporary=True, is_kill=True),
    "raised": Story(_percent(80), percent=80),
    "tried": Story(_percent(40), is_temporary=True),
    "ending": Story(has_end=True),
    "ending_and_on": Story(OFF, then=ON, has_end=True),
    "untouched_at_zero": Story(first=0, percent=0),
}
