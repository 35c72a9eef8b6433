"""The rules for one flag, on plain JSON. Nothing here calls the product. All times are true ones unless noted."""

from dataclasses import dataclass, field
from datetime import datetime
from math import inf
from typing import NamedTuple

from tests.simulation.schedules.stories import STEP_GAP_S, Story

GONE = "gone"  # stands for the value of a step that a schedule lacks


def is_on(flag):
    """A program's default is true, so a missing flag is on."""
    return flag.get("enabled") is not False if isinstance(flag, dict) else flag is not False


def percent_of(flag):
    return flag.get("enabled_for", {}).get("percent") if isinstance(flag, dict) else None


def steps_in(flag):
    """Return the time and the value of each step, in order."""
    schedule = flag.get("schedule", {}) if isinstance(flag, dict) else {}
    return sorted((seconds_of(time), value) for time, value in schedule.items())


def seconds_of(time):
    return datetime.fromisoformat(time).timestamp()


class Kill(NamedTuple):
    """An acknowledged "off" with a TTL."""

    writer: str
    generation: int
    until: float


@dataclass
class Flag:
    """What has happened to one flag. A write that has begun may take effect without being acknowledged.

    Attributes:
        due: the time of its first step.
        later_due: the time of the first step after the faults.
        allowed_steps: the values that its schedule may have at each time, unless a node has dealt with that step.
        begun_at: when each write of a person began.
        written: the time of the stamp of each acknowledged write, by the clock of its node.
        is_stopped: whether such a write has removed the first step, at a node where no step had happened yet.
        kills: its acknowledged kills that have a TTL.
        killed_at: when each node first had it off, or at a lower percentage.
        kill_ends: the earliest time at which that may have been over.
        last_off: the last time at which any node had it off.
        last_on: the last time without faults at which any node had it on.
        highest: the highest permanent percentage that any node has had.
        dropped: the times of the raises that a node has dropped.
        overtaken: those of them whose end was due by then.
    """

    story: Story = field(repr=False)
    due: float
    later_due: float
    allowed_steps: dict = field(init=False)
    begun_at: list = field(default_factory=list)
    written: list = field(default_factory=list)
    is_stopped: bool = False
    kills: list = field(default_factory=list)
    killed_at: dict = field(default_factory=dict)
    kill_ends: float = inf
    last_off: float = -inf
    last_on: float = -inf
    highest: int = 0
    dropped: set = field(default_factory=set)
    overtaken: set = field(default_factory=set)

    def __post_init__(self):
        self.allowed_steps = {at: [value] for at, value in self.first_steps}

    @property
    def first_steps(self):
        steps = [(self.due + number * STEP_GAP_S, value) for number, value in enumerate(self.story.steps)]
        return steps + [(self.later_due + number * STEP_GAP_S, value) for number, value in enumerate(self.story.later)]

    @property
    def early_raises(self):
        """The raises that come due during the faults, if no end is among those steps."""
        return self.first_steps[: len(self.story.steps)] if all(self.story.steps) else []

    def step_changes(self, write, before, node_time):
        """Return the steps that a write sets or removes, by their time."""
        changes = {}
        if write.cancels:
            changes[self.due] = GONE
        if write.books:
            time, value = write.books
            changes[seconds_of(time)] = value
        if not write.is_permanent:
            return changes
        sets_percent = write.percent is not None
        lowers = sets_percent and (write.percent == 0 or write.percent < percent_of(before))
        overrules_overdue = sets_percent or (write.on and not is_on(before))
        for at, value in steps_in(before):
            if not value:
                break
            if lowers or (overrules_overdue and at <= node_time):
                changes[at] = GONE
        return changes

    def begin(self, write, until, changes, now):
        self.begun_at.append(now)
        if write.on or not write.is_permanent:
            self.kill_ends = min(self.kill_ends, now if write.on else until)
        for at, value in changes.items():
            self.allowed_steps.setdefault(at, [GONE]).append(value)

    def acknowledge(self, changes, before):
        is_untouched = steps_in(before) == self.first_steps and percent_of(before) == self.story.first
        self.is_stopped |= is_untouched and changes.get(self.due) == GONE
        for at, value in changes.items():
            self.allowed_steps[at] = [value]

    def mistakes_after_faults(self, found, listed):
        """`listed` has the times of the flag's raises that the nodes report as dropped."""
        if isinstance(found, dict) != (self.story.first is not None):
            yield "has another format"
        elif percent_of(found) not in self._allowed_percentages():
            yield "has the wrong percentage"
        if is_on(found) not in self._allowed_switches():
            yield "is on" if is_on(found) else "is off"
        steps = dict(steps_in(found))
        for at in steps.keys() | self.allowed_steps.keys():
            allowed = self.allowed_steps.get(at, [GONE]) if at >= self.later_due else [GONE]
            if steps.get(at, GONE) not in allowed:
                yield "still has its step" if at in steps else "has lost a later step"
        if any(at > self.last_off and at not in self.overtaken for at in listed):
            yield "lists a raise as dropped, but was on"
        if self.story.percent is None:
            yield from self._missed_raises(percent_of(found) or 0, listed)

    def _missed_raises(self, percent, listed):
        for at, raised in self.early_raises:
            if raised <= percent or GONE in self.allowed_steps[at]:
                continue
            if at > self.last_off:
                yield "has missed a raise, but was on"
            elif at not in listed and max(self.begun_at) < at:  # a later write ends the report
                yield "does not list its dropped raise"

    def _allowed_percentages(self):
        story = self.story
        if story.has_end or not story.steps:
            return {story.first}
        if not self.begun_at:
            return {story.steps[-1]}
        if story.percent is None and not story.cancels:
            return self._percentages_of_raises()
        return self._percentages_of_writes()

    def _percentages_of_writes(self):
        """A person has set the percentage, or has cancelled the first step."""
        story = self.story
        percent = story.first if story.percent is None else story.percent
        if self.is_stopped:
            return {percent}
        if story.cancels or not self.written:
            return {percent, story.first, *story.steps}
        if story.steps[-1]:
            return {percent}
        return {0} if self.written[-1] <= self.due else {0, percent}

    def _percentages_of_raises(self):
        """A kill does not revert a raise. The removal of that very step does, if it was concurrent."""
        percentages = [self.story.first, *self.story.steps]
        allowed = {self.highest}
        for (at, raised), previous in zip(self.early_raises, percentages, strict=False):
            if raised <= self.highest and (at in self.dropped or GONE in self.allowed_steps[at]):
                allowed.add(previous)
        return allowed

    def _allowed_switches(self):
        story = self.story
        if story.has_end and story.cancels and self.begun_at:
            return {True} if self.is_stopped else {True, False}
        begun = story.writes[: len(self.begun_at)]
        switches = [write.on for write in begun if write.on is not None and write.is_permanent]
        if not switches:
            return {not story.has_end}
        if len(switches) > len(self.written):
            return {True, False}
        if switches[-1] and story.has_end:
            return {self.written[-1] > self.due}
        return {switches[-1]}
