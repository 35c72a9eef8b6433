"""The steps of docs/operations/upgrading.md, and steady writes meanwhile. steps.py describes steps."""

import shlex
from datetime import UTC, datetime, timedelta

from tests.conformance.document import PROGRAMS_TEAM, audience
from tests.conformance.steps import BUSY_MACHINE_S, Write, step
from tests.conformance.world import COUNT, MEMBERS, SETUP_TIME_MAX_S, require, tree
from tests.lab.nodes import ONEVALUE
from tests.lab.processes import Process, environment
from tests.support.waiting import becomes_true

DELIVERY_TIME_MAX_S = 5 + BUSY_MACHINE_S
KEYS_SHOWN_MAX = 5


@step
class Upgrade:
    """Let a member run the tree under test from its next start."""

    member: str

    def run(self, world):
        world.members[self.member].is_upgraded = True


@step
class RollBack:
    """Let a member run the previous release from its next start."""

    member: str

    def run(self, world):
        world.members[self.member].is_upgraded = False


@step
class ValuePassesCheck:
    """The command of the tree under test finds no problem in the live value."""

    def run(self, world):
        member = world.members["n1"]
        passes = _succeeds(member, "onevalue get | onevalue check -", is_upgraded=True)
        assert passes, (world.directory / "commands.log").read_text("utf-8")


@step
class AwaitHealth:
    """Wait until `status --check` passes on a member, with the command of its own release."""

    member: str

    def run(self, world):
        member = world.members[self.member]
        require(
            lambda: _succeeds(member, "onevalue status --check", is_upgraded=member.is_upgraded),
            f"status --check passes on {member.name}; see commands.log",
        )


@step
class StartWriters:
    def run(self, world):
        for writer in world.writers:
            writer.start()


@step
class AwaitWrites:
    """Wait for three more acknowledged writes of each writer, which is a round of all members."""

    def run(self, world):
        targets = {writer: len(writer.acknowledged) + len(MEMBERS) for writer in world.writers}
        require(
            lambda: all(len(writer.acknowledged) >= target for writer, target in targets.items()),
            "the writers' writes are acknowledged",
        )


@step
class StopWriters:
    def run(self, world):
        for writer in world.writers:
            writer.stop()
            assert not writer.refusals, writer.refusals


@step
class NoWriteIsLost:
    """Each member has every acknowledged write, and each program reads those of its team. The writers have stopped."""

    def run(self, world):
        world.wait_until_in_sync()
        value = world.members["n1"].value()
        for writer in world.writers:
            if lost := writer.lost_in(value):
                world.problems[COUNT].append(f"the members have lost {_summary(lost)}")

        # The members may also have writes that were never acknowledged.
        switches = {
            f"{PROGRAMS_TEAM}.{key}": str(int(is_on))
            for key, is_on in value[PROGRAMS_TEAM].items()
            if isinstance(is_on, bool)
        }
        _require_results(world, switches)


@step
class ScheduleSale:
    """Create two flags: one with a launch, and one with an end. Both steps are due in `in_s`."""

    name: str
    in_s: int

    def run(self, world):
        at = (datetime.now(UTC) + timedelta(seconds=self.in_s)).isoformat(timespec="seconds")
        launched, ended = _flags_of_sale(self.name)
        launch = audience(percent=0) | {"schedule": {at: 100}}
        end = audience(percent=100) | {"schedule": {at: False}}
        Write({launched: launch, ended: end}, query="ack=all").run(world)


@step
class SaleIs:
    """Each member still has both steps, or has carried out both. Programs get the matching results."""

    name: str
    is_pending: bool

    def run(self, world):
        launched, ended = _flags_of_sale(self.name)
        expected = [[100], [False]] if self.is_pending else [[], []]
        for member in world.members.values():
            require(
                lambda member=member: [_steps_of(flag, member) for flag in (launched, ended)] == expected,
                f"{member.name} has the steps {expected} of {self.name}",
            )
        _require_results(world, {launched: str(int(not self.is_pending)), ended: str(int(self.is_pending))})


def _flags_of_sale(name):
    return f"{PROGRAMS_TEAM}.{name}_launch", f"{PROGRAMS_TEAM}.{name}_end"


def _steps_of(flag, member):
    team, key = flag.split(".")
    return list(member.value()[team][key].get("schedule", {}).values())


def _require_results(world, expected):
    for program in world.programs:
        if not becomes_true(lambda program=program: not _misread(program, expected), DELIVERY_TIME_MAX_S):
            world.problems[program.name].append(f"misreads {_summary(_misread(program, expected))}")


def _succeeds(member, line, *, is_upgraded):
    """Run a shell line on a member's host. Its output goes to commands.log."""
    script = f'onevalue() {{ {shlex.join(ONEVALUE)} "$@"; }}; {line}'
    environ = environment(member.directory) | tree(member.older_release, is_upgraded=is_upgraded)
    environ["ONEVALUE_URL"] = member.host
    command = ["bash", "-o", "pipefail", "-c", script]
    log = member.directory / "commands.log"
    shell = Process(line, command, environ, member.directory, machine=member.machine, stdout=log)
    return shell.wait(SETUP_TIME_MAX_S) == 0


def _misread(program, expected):
    """Return the flags for which a program gets another result."""
    results = program.ask([{"flag": flag, "user": "", "attributes": {}} for flag in expected])
    assert results is not None, f"{program.name} does not respond"
    return [flag for flag, result in zip(expected, results, strict=True) if result != expected[flag]]


def _summary(keys):
    return f"{len(keys)} keys, such as {', '.join(keys[:KEYS_SHOWN_MAX])}"
