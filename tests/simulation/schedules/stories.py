"""What people do to a flag that is at 20%, and is scheduled for 60% or for its end. They all share one token."""

from dataclasses import dataclass

PERSON = "oncall"
FIRST_PERCENT = 20
SCHEDULED_PERCENT = 60
STEP_GAP_S = 3  # between the steps of one flag

SHORT_S = (2.0, 5.0)
LONG_S = (30.0,)
ANY_S = (2.0, 5.0, 20.0)


@dataclass(frozen=True)
class Write:
    """What a person asks for.

    Attributes:
        books: the time and the value of a step to schedule.
        cancels: whether to remove the flag's first step.
        replaces: whether to put `replacement` in the flag's place, with `force`. None removes the flag.
        ttls_s: the write gets one of these TTLs.
    """

    on: bool | None = None
    percent: int | None = None
    books: tuple | None = None
    cancels: bool = False
    replaces: bool = False
    replacement: object = None
    ttls_s: tuple = (0.0,)

    @property
    def is_kill(self):
        return self.on is False or self.replacement is False

    @property
    def is_permanent(self):
        return not any(self.ttls_s)


@dataclass(frozen=True)
class Story:
    """A flag, and the writes that begin shortly before or after the time of its first step.

    Attributes:
        is_spread: whether the writes come in any order and at any nodes. Otherwise they follow each other at one node.
        first: the percentage at the start; None for a plain switch.
        steps: the values of the steps that come due during the faults.
        later: the values of those that come due after the faults, when people have turned the flag on again.
    """

    writes: tuple = ()
    is_spread: bool = False
    first: int | None = FIRST_PERCENT
    steps: tuple = (SCHEDULED_PERCENT,)
    later: tuple = ()

    @property
    def has_end(self):
        return any(step is False for step in self.steps)

    @property
    def cancels(self):
        return any(write.cancels for write in self.writes)

    @property
    def percent(self):
        """The percentage that a write sets permanently, or None."""
        return next((write.percent for write in self.writes if write.is_permanent and write.percent is not None), None)


def _replacing(replacement):
    return Write(replaces=True, replacement=replacement, ttls_s=SHORT_S)


ON = Write(on=True)
OFF = Write(on=False)
SHORT_OFF = Write(on=False, ttls_s=SHORT_S)
LONG_OFF = Write(on=False, ttls_s=LONG_S)
BRIEF_OFF = Write(on=False, ttls_s=ANY_S)

NEXT_SALE = (0, 90)
WEEKENDS = tuple(
    Write(books=(f"2100-01-{day:02}T00:00Z", percent))
    for friday in (1, 8, 15)
    for day, percent in ((friday, SCHEDULED_PERCENT), (friday + 2, 0))
)
REBOOKING = Write(books=("2100-01-01T01:00+01:00", 70))  # the time of the first weekend, in another spelling

STORIES = {
    # Steps
    "untouched": Story(),
    "untouched_at_zero": Story(first=0),
    "repeating": Story(steps=(SCHEDULED_PERCENT, 0, SCHEDULED_PERCENT)),
    "ending": Story(steps=(False,)),
    "ending_and_on": Story((OFF, ON), steps=(False,)),
    "zeroing": Story(steps=(0,)),
    "zeroing_and_raised": Story((Write(percent=80),), steps=(0,)),
    "raised": Story((Write(percent=80),)),
    "tried": Story((Write(percent=40, ttls_s=ANY_S),)),
    # Scheduling
    "booked": Story(WEEKENDS, is_spread=True),
    "booked_while_off": Story((OFF, WEEKENDS[2], WEEKENDS[0], REBOOKING)),
    "cancelled_raise": Story((Write(cancels=True),)),
    "cancelled_end": Story((Write(cancels=True),), steps=(False,)),
    "postponed_zero": Story((Write(cancels=True, books=("2100-01-01T00:00Z", 0)),), steps=(0,)),
    # Kills and lower percentages
    "off": Story((OFF,), later=NEXT_SALE),
    "off_and_on": Story((OFF, ON), later=NEXT_SALE),
    "briefly_off": Story((BRIEF_OFF,), later=NEXT_SALE),
    "climbing_and_off": Story((BRIEF_OFF,), steps=(30, 40, 50, SCHEDULED_PERCENT)),
    "lowered": Story((Write(percent=5),), later=(80, *NEXT_SALE)),
    "climbing_and_lowered": Story((Write(percent=5),), steps=(30, 40, 50, SCHEDULED_PERCENT)),
    "climbing_and_kept_at_zero": Story((Write(percent=0),), first=0, steps=(30, 40, 50, 60), later=(80, *NEXT_SALE)),
    "briefly_lowered": Story((Write(percent=5, ttls_s=ANY_S),), later=(80,)),
    # Overrides of one key
    "off_twice": Story((LONG_OFF, SHORT_OFF), is_spread=True),
    "off_and_tried": Story((LONG_OFF, Write(on=True, ttls_s=SHORT_S), SHORT_OFF)),
    "leased": Story((Write(on=False, ttls_s=(5.0,)),) * 3, is_spread=True),
    # Overrides of a whole flag
    "removed_and_off": Story((_replacing(None), LONG_OFF)),
    "switch_made_object_and_off": Story(
        (_replacing({"enabled": True, "enabled_for": {"percent": 50}}), LONG_OFF), first=None, steps=()
    ),
    "made_switch_and_off": Story((_replacing(True), LONG_OFF)),
    "made_false_and_off": Story((_replacing(False), LONG_OFF), is_spread=True),
}
