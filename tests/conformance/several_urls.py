"""A layout without a load balancer, and its step. Only our clients can take part."""

from tests.conformance.balancers import Nat
from tests.conformance.steps import step


class ThreeUrls(Nat):
    """Programs have the URLs of n1, n2 and n3, in this order, and do not use the Service."""

    def __init__(self, router, members):
        super().__init__(router, members)
        self.program_variables = {"ONEVALUE_URL": ",".join(f"http://{member.host}:8080" for member in members)}


@step
class NeverOn:
    """The programs of this pod have read a switch as off from their start."""

    flag: str
    pod: str

    def run(self, world):
        for program in world.programs:
            was_on = any(results[self.flag] == "1" for _, results in program.history)
            if was_on and program.machine is world.pod(self.pod):
                world.problems[program.name].append(f"started with {self.flag} on")
