"""The vocabulary of scenarios: what happens, and what programs must then read.

A step has a method `run(world)`. One that finds a program wrong adds to `world.problems`, and the scenario continues
for the others. One that cannot do its job raises AssertionError.
"""

import shutil
import time
from dataclasses import dataclass, field
from operator import ne

import onevalue
from onevalue.flags.export.exported_document import export
from tests.conformance.balancers import POD_ADDRESSES
from tests.conformance.programs import PROGRAMS, WITHOUT_OPENFEATURE, example_of
from tests.conformance.world import MEMBERS, SETUP_TIME_MAX_S, TOKEN, require, settings_of
from tests.lab.nodes import ONEVALUE
from tests.lab.processes import Process, environment
from tests.support.waiting import becomes_true

BUSY_MACHINE_S = 20
"""Added to every deadline, because other work may take most of the CPU. The table shows the real times."""

step = dataclass(frozen=True, slots=True)


@step
class Write:
    """Set keys, given by their dotted names. `query` is for parameters such as `for=3s`."""

    changes: dict
    at: str = "n1"
    query: str = ""

    def run(self, world):
        patch = {}
        for name, value in self.changes.items():
            team, key = name.split(".")
            patch.setdefault(team, {})[key] = value
        Request("PATCH", f"/v1/value?{self.query}", patch, self.at).run(world)


@step
class Request:
    method: str
    path: str
    body: object = None
    at: str = "n1"

    def run(self, world):
        response = world.members[self.at].request(self.method, self.path, self.body)
        assert response.status == 200, f"{self}: {response.text}"


@step
class StartRollout:
    """Start the rollout r1, whose first stage is one member."""

    changes: dict
    on: str

    def run(self, world):
        value = world.members["n1"].value()
        for name, changed in self.changes.items():
            team, key = name.split(".")
            value[team][key] = changed
        Request("PUT", "/v1/rollout", {"id": "r1", "on": [self.on], "next": value}).run(world)


@step
class Command:
    """Run `onevalue` at a member. FILE stands for a file of the scenario."""

    line: str
    at: str = "n1"

    def run(self, world):
        host = world.members[self.at].machine
        arguments = self.line.replace("FILE", str(world.directory / "file")).split()
        host.run("env", f"ONEVALUE_TOKEN={TOKEN}", *ONEVALUE, *arguments, "--url", host.address)


@step
class StartClock:
    """Count deadlines from here."""

    def run(self, world):
        world.began = time.monotonic()


@step
class Idle:
    """Let time pass, where that is part of the story."""

    seconds: float

    def run(self, _world):
        time.sleep(self.seconds)


@step
class InSync:
    def run(self, world):
        world.wait_until_in_sync()


@step
class SendTo:
    """Have the Service send new connections to these members in turn."""

    members: tuple

    def run(self, world):
        world.balancer.send_to([world.members[name] for name in self.members])


@step
class Stop:
    members: tuple
    signal: str = "TERM"

    def run(self, world):
        for name in self.members:
            world.members[name].process.signal(self.signal)
        for name in self.members:
            world.members[name].process.wait(SETUP_TIME_MAX_S)


@step
class Start:
    members: tuple

    def run(self, world):
        world.start_members(self.members)


@step
class Freeze:
    """Stop the process. Its kernel still acknowledges packets and accepts connections."""

    member: str

    def run(self, world):
        world.members[self.member].process.signal("STOP")
        world.members[self.member].is_reachable = False


@step
class Thaw:
    member: str

    def run(self, world):
        world.members[self.member].process.signal("CONT")
        world.members[self.member].is_reachable = True


@step
class LosePower:
    member: str

    def run(self, world):
        world.members[self.member].machine.drop_packets(["0.0.0.0/0"])
        Stop((self.member,), "KILL").run(world)


@step
class Partition:
    """Separate a member from the other members. Programs still reach it."""

    member: str

    def run(self, world):
        others = [address for name, address in MEMBERS.items() if name != self.member]
        world.members[self.member].machine.drop_packets(others)
        world.members[self.member].is_reachable = False


@step
class BlockPrograms:
    """Separate a member from all programs. The other members still reach it."""

    member: str

    def run(self, world):
        world.members[self.member].machine.drop_packets(POD_ADDRESSES)


@step
class NoticesIsolation:
    """Wait until a member and the others have declared each other down."""

    member: str

    def run(self, world):
        alone = world.members[self.member]
        others = [member for member in world.serving_members() if member is not alone]
        require(lambda: alone.sees_alive() == {alone.name}, f"{alone.name} has lost the others")
        require(lambda: all(alone.name not in member.sees_alive() for member in others), f"{alone.name} is down")


@step
class Heal:
    member: str

    def run(self, world):
        world.members[self.member].machine.drop_packets([])
        world.members[self.member].is_reachable = True


@step
class TakeSnapshots:
    members: tuple

    def run(self, world):
        for name in self.members:
            member = world.members[name]
            member.process.signal("STOP")  # a snapshot is atomic
            shutil.copytree(member.data_dir, member.data_dir.with_suffix(".snapshot"))
            member.process.signal("CONT")


@step
class PutBackSnapshots:
    members: tuple

    def run(self, world):
        for name in self.members:
            volume = world.members[name].data_dir
            shutil.rmtree(volume)
            volume.with_suffix(".snapshot").rename(volume)


@step
class LoseDisks:
    def run(self, world):
        for member in world.members.values():
            shutil.rmtree(member.data_dir)


@step
class Reads:
    """Programs read these results, at most `within_s` after the clock was started.

    Attributes:
        deadlines_s: the programs that have another deadline.
        measured: whether the table shows how long this took.
    """

    results: dict
    within_s: float = 5
    programs: tuple = PROGRAMS
    deadlines_s: dict = field(default_factory=dict)
    measured: bool = False

    def run(self, world):
        wanted = {flag: str(int(value)) for flag, value in self.results.items()}
        for program in world.programs:
            if program.name in self.programs and not world.problems[program.name]:
                self._check(world, program, wanted)

    def _check(self, world, program, wanted):
        within_s = self.deadlines_s.get(program.name, self.within_s) + BUSY_MACHINE_S
        becomes_true(lambda: program.reads(wanted), world.began + within_s - time.monotonic())
        changed, results = program.history[-1]
        seconds = max(0, changed - world.began)
        if not wanted.items() <= results.items():
            world.problems[program.name].append(f"reads {results} instead of {wanted} after {within_s} s")
        elif seconds > within_s:
            world.problems[program.name].append(f"needed {seconds:.0f} s for {wanted}, and not {within_s} s")
        elif self.measured:
            world.seconds[program.name] = seconds


@step
class StayedOff:
    """Once a program had read this switch as off, it never read it as on again, nor used its default."""

    flag: str
    programs: tuple = PROGRAMS

    def run(self, world):
        for program in world.programs:
            results = "".join(results[self.flag] for _, results in program.history).lstrip("-")
            if program.name in self.programs and set(results.lstrip("1")) != {"0"}:
                world.problems[program.name].append(f"read {self.flag} as {', '.join(results)}")


@step
class Evaluates:
    """Programs get these results. A case is a flag, a user, attributes, and a result of the line protocol."""

    cases: tuple
    programs: tuple = PROGRAMS
    kind: str = "boolean"

    def run(self, world):
        questions = [
            {"flag": flag, "user": user, "attributes": given, "kind": self.kind} for flag, user, given, _ in self.cases
        ]
        for program in world.programs:
            if program.name not in self.programs:
                continue
            for case, result in zip(self.cases, _results(program, questions), strict=True):
                if result != case[-1]:
                    world.problems[program.name].append(f"gets {result} for {case}")


@step
class GetsVariants:
    """Programs get the value and the label of each `RuleCase`. Without OpenFeature, a label is the variant's name.

    Attributes:
        types: the type that programs ask for, by flag.
    """

    cases: tuple
    types: dict
    programs: tuple = PROGRAMS

    def run(self, world):
        questions = [
            {"flag": name, "user": user, "attributes": attributes, "kind": "details", "type": self.types[name]}
            for name, user, attributes, *_ in self.cases
        ]
        for program in world.programs:
            if program.name not in self.programs:
                continue
            wrong = []
            for case, result in zip(self.cases, _results(program, questions), strict=True):
                label = case.label.split()[-1] if program.name in WITHOUT_OPENFEATURE else case.label
                if result != [case.expected, label]:
                    wrong.append(f"{result} for {case}")
            if wrong:
                world.problems[program.name].append(f"gets {len(wrong)} wrong variants, such as {wrong[0]}")


@step
class OfrepEvaluates:
    """A member's OFREP gives the results of the same cases as `Evaluates`."""

    cases: tuple

    def run(self, world):
        for flag, user, attributes, expected in self.cases:
            request = {"context": {"targetingKey": user, **attributes}}
            response = world.members["n1"].request("POST", f"/ofrep/v1/evaluate/flags/{flag}", request)
            assert result_of(response.json().get("value")) == expected, f"OFREP: {response.text} for {request}"


@step
class Selects:
    """Programs select this share of 10,000 users, and the same users as our evaluator."""

    flag: str
    percent: float

    def run(self, world):
        users = [f"user-{number}" for number in range(10_000)]
        reference = export(world.members["n1"].value()).flags[self.flag]
        expected = "".join(str(int(reference.is_on_for(user, {}))) for user in users)
        questions = [{"flag": self.flag, "user": user, "attributes": {}} for user in users]
        for program in world.programs:
            results = _results(program, questions)
            percent = 100 * results.count("1") / len(users)
            different = sum(one != other for one, other in zip(results, expected, strict=True))
            if "-" in results or abs(percent - self.percent) > 1.5:
                world.problems[program.name].append(f"selects {percent}% of the users instead of {self.percent}%")
            elif different:
                world.problems[program.name].append(f"differs for {different} users at {self.percent}%")


@step
class Splits:
    """Programs give 10,000 users the variants of `onevalue.FixedFlags`, and one that they had before stays theirs.

    Attributes:
        percents: the expected share of each variant, including "off". Their first characters must differ.
    """

    flag: str
    percents: dict

    def run(self, world):
        users = ["", *(f"user-{number}" for number in range(10_000))]
        reference = onevalue.FixedFlags(world.members["n1"].value())
        expected = "".join(reference.variant(self.flag, user)[0] for user in users)
        questions = [
            {"flag": f"{self.flag}.variant", "user": user, "attributes": {}, "kind": "string"} for user in users
        ]
        for program in world.programs:
            results = _results(program, questions)
            problems = world.problems[program.name]
            for variant, wanted in self.percents.items():
                percent = 100 * results.count(variant[0]) / len(users)
                if abs(percent - wanted) > 1.5:
                    problems.append(f"gives {variant} to {percent:.1f}% of the users instead of {wanted}%")
            if "-" in results or results[0] != expected[0]:
                problems.append("uses its default, or differs for a check without a user")
            if results != expected:
                problems.append(f"differs for {sum(map(ne, results, expected, strict=False))} users")
            earlier = program.variants.get(self.flag, results)
            if moved_count := sum(old not in {"o", new} for old, new in zip(earlier, results, strict=True)):
                problems.append(f"moves {moved_count} users to another variant")
            program.variants[self.flag] = results


@step
class ExamplePrints:
    """The example in examples/flagd prints this line."""

    provider: str
    line: str

    def run(self, world):
        if self.provider not in world.program_names:
            return
        host = world.pod(self.provider)
        name = f"{self.provider}-example"
        environ = environment(world.directory) | settings_of(self.provider)
        example = Process(name, example_of(self.provider), environ, world.directory, machine=host)
        if not becomes_true(lambda: self.line in example.output, SETUP_TIME_MAX_S):
            world.problems[self.provider].append(f"the guide's example prints {example.output!r}")
        example.close()


def _results(program, questions):
    results = program.ask(questions)
    assert results is not None, f"{program.name} does not respond"
    return results


def result_of(value):
    """Return the character of the line protocol."""
    return str(int(value) if isinstance(value, bool) else value)[0]
