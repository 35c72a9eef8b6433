"""Steps for a document close to the size limit, and for a growing cluster."""

from tests.conformance.steps import Command, step
from tests.support.flags.company import company, yaml_of


@step
class ApplyCompany:
    """Add a company's flags and its segment to the value, from a YAML file."""

    def run(self, world):
        (world.directory / "file.yaml").write_text(yaml_of(company()), "utf-8")
        Command("apply FILE.yaml").run(world)


@step
class HoldCompany:
    """Each member has all that `ApplyCompany` wrote."""

    def run(self, world):
        expected = company()
        for member in world.members.values():
            value = member.value()
            customers = value["segments"]["customers"]["users"]
            assert expected["segments"]["customers"]["users"].items() <= customers.items(), member.name
            for team in expected.keys() - {"segments"}:
                assert expected[team].items() <= value[team].items(), f"{member.name} lacks flags of {team}"


@step
class AddMember:
    name: str
    address: str

    def run(self, world):
        world.add_member(self.name, self.address)
        world.start_members([self.name])


@step
class NeverDefaults:
    """Once a program had its flags, it never used a default."""

    def run(self, world):
        for program in world.programs:
            had_flags = False
            for _, results in program.history:
                has_flags = "-" not in results.values()
                if had_flags and not has_flags:
                    world.problems[program.name].append(f"used a default: {results}")
                had_flags |= has_flags
