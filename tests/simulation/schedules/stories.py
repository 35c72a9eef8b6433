"""What people do to a flag that is at 20%, and is scheduled for 60% or for its end."""

from dataclasses import dataclass

PERSON = "oncall"
FIRST_PERCENT = 20
SCHEDULED_PERCENT = 60
STEP_GAP_S = 3  # between the steps of one flag
POSTPONED = "2100-01-01T00:00Z"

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
        steps: the values of the flag's steps, in order.
        cancels: the write removes the step, instead of applying `patch`.
        postpones: it also schedules that step for POSTPONED.
    """

    patch: dict | None = None
    is_temporary: bool = False
    is_kill: bool = False
    first: float = FIRST_PERCENT
    percent: float = FIRST_PERCENT
    then: dict | None = None
    steps: tuple = (SCHEDULED_PERCENT,)
    cancels: bool = False
    postpones: bool = False

    @property
    def has_end(self):
        return self.steps[-1] is False

    def patch_for(self, step_time):
        if not self.cancels:
            return self.patch
        return {"schedule": {step_time: None, **({POSTPONED: self.steps[0]} if self.postpones else {})}}


STORIES = {
    "untouched": Story(),
    "off": Story(OFF, is_kill=True),
    "off_and_on": Story(OFF, is_kill=True, then=ON),
    "briefly_off": Story(OFF, is_temporary=True, is_kill=True),
    "lowered": Story(_percent(5), is_kill=True, percent=5),
    "briefly_lowered": Story(_percent(5), is_temporary=True, is_kill=True),
    "raised": Story(_percent(80), percent=80),
    "tried": Story(_percent(40), is_temporary=True),
    "ending": Story(steps=(False,)),
    "ending_and_on": Story(OFF, then=ON, steps=(False,)),
    "untouched_at_zero": Story(first=0, percent=0),
    "zeroing": Story(steps=(0,)),
    "zeroing_and_raised": Story(_percent(80), percent=80, steps=(0,)),
    "repeating": Story(steps=(SCHEDULED_PERCENT, 0, SCHEDULED_PERCENT)),
    "climbing_and_off": Story(OFF, is_temporary=True, is_kill=True, steps=(30, 40, 50, SCHEDULED_PERCENT)),
    "cancelled_raise": Story(cancels=True),
    "cancelled_end": Story(cancels=True, steps=(False,)),
    "postponed_zero": Story(cancels=True, postpones=True, steps=(0,)),
}
