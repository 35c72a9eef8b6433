"""Steps in which programs come and go, and what `status` must then say. steps.py describes steps."""

import re
import time

from tests.conformance.audit import sample_of
from tests.conformance.steps import step
from tests.conformance.world import COUNT
from tests.support.waiting import becomes_true

COUNTED_WITHIN_S = 90
"""After a partition, members may need 30 s to find each other."""

SHARING_TIME_S = 3


@step
class Launch:
    """Start programs in a pod, and wait until they have their flags.

    Attributes:
        is_during_partition: the other side cannot see them, which is a documented exception to the count.
    """

    programs: tuple
    pod: str
    is_during_partition: bool = False

    def run(self, world):
        for name in self.programs:
            if name in world.program_names:
                program = world.launch(name, self.pod)
                if self.is_during_partition:
                    program.joined_in_partition = time.monotonic()
        world.wait_until_programs_read()


@step
class Exit:
    """End the oldest program of each of these kinds in a pod."""

    programs: tuple
    pod: str

    def run(self, world):
        host = world.pod(self.pod)
        for name in self.programs:
            if name in world.program_names:
                world.end(
                    next(program for program in world.programs if (program.name, program.machine) == (name, host))
                )


@step
class Unplug:
    """Silently drop all packets of these pods, and no others."""

    pods: tuple

    def run(self, world):
        for name in world.program_names:
            world.pod(name).drop_packets(["0.0.0.0/0"] if name in self.pods else [])


@step
class LetMembersShare:
    """A program that connected in the last seconds before its member failed is a documented exception to the count."""

    def run(self, _world):
        time.sleep(SHARING_TIME_S)


@step
class JoinMinority:
    """Declare that all programs connect to a partitioned member. That is another documented exception."""

    def run(self, world):
        for program in world.programs:
            program.joined_in_partition = time.monotonic()


@step
class AllCounted:
    """Each member counts exactly the running programs as connected, and as having the value.

    Attributes:
        alarm: a part of the only alarm that some member must raise.
        is_complete: whether the members must also see no reason why there may be more.
    """

    alarm: str = ""
    is_complete: bool = False

    def run(self, world):
        _expect(world, world.serving_members(), lambda sample: self._is_right(sample, len(world.programs)), self)

    def _is_right(self, sample, programs):
        if not sample.count["connected"] == sample.total == programs:
            return False
        if self.is_complete and sample.gaps:
            return False
        if self.alarm:
            return bool(sample.alarms) and all(self.alarm in alarm for alarm in sample.alarms)
        return sample.have == programs and not sample.alarms


@step
class Says:
    """A member's summary of the programs matches this pattern, and it raises no alarm."""

    member: str
    pattern: str

    def run(self, world):
        _expect(world, [world.members[self.member]], self._is_right, self)

    def _is_right(self, sample):
        return re.search(self.pattern, sample.count.get("text", "")) and not sample.alarms


@step
class HasNone:
    """A member counts no program as connected, missing or disconnected, and raises no alarm."""

    member: str

    def run(self, world):
        _expect(world, [world.members[self.member]], self._is_right, self)

    def _is_right(self, sample):
        return not (sample.total or sample.count["disconnected"] or sample.alarms)


@step
class SentAway:
    """A member has refused streams of the pods of these names because it is in the minority, and of no others."""

    member: str
    pods: tuple

    def run(self, world):
        log = world.members[self.member].output
        refused = set(re.findall(r"refused the flagd client at ([\d.]+).*cannot reach most ", log))
        expected = {world.pod(name).address for name in self.pods if name in world.program_names}
        if refused != expected:
            world.problems[COUNT].append(f"{self.member} refused {sorted(refused)} instead of {sorted(expected)}")


def _expect(world, members, is_right, what):
    """Wait until each of the members has given a right sample. Do not wait again once the count was wrong."""
    samples = {}

    def check(member):
        samples[member] = sample_of(member) or samples.get(member)
        return samples[member] is not None and is_right(samples[member])

    for member in members:
        if not world.problems[COUNT] and not becomes_true(lambda member=member: check(member), COUNTED_WITHIN_S):
            world.problems[COUNT].append(f"{what} with {len(world.programs)} programs: {samples[member]}")
