"""What else happens before or during a rollout. A step has a method `run(world)`."""

import time

from tests.conformance.steps import step
from tests.conformance.world import require
from tests.lab.nodes import ONEVALUE
from tests.lab.releases import PREVIOUS
from tests.rollouts.applications import FLAG, Application, tree

EARLIER_RUNS = 4
JUDGING_TIME_S = 8  # long enough for a member to act on what it takes for exits


@step
class Idle:
    """Let time pass that is part of the history."""

    seconds: float

    def run(self, _world):
        time.sleep(self.seconds)


@step
class AwaitCanary:
    def run(self, world):
        require(lambda: world.canaries() or world.command.ended, "a replica reads the new value")
        assert world.canaries(), "no replica has read the new value"


@step
class Launch:
    application: Application

    def run(self, world):
        world.launch(self.application)


@step
class Stop:
    """Stop an application's replicas gracefully."""

    name: str = "checkout-api"

    def run(self, world):
        for replica in world.replicas:
            if replica.application.name == self.name:
                replica.stop()


@step
class Start:
    """Start the replicas that are down."""

    def run(self, world):
        stopped = [replica for replica in world.own_replicas() if not replica.is_supervised]
        for replica in stopped:
            replica.start()
        require(lambda: all(replica.has_started() for replica in stopped), "the replicas have started")


@step
class Deploy:
    """Replace each replica in turn: start the new one, then stop the old one."""

    def run(self, world):
        for replica in world.own_replicas():
            world.add_replicas(replica.application, [replica.number])
            replica.stop()


@step
class Scale:
    """Remove a replica, then add two. If it can, it spares the canary, whose removal would look like a crash."""

    def run(self, world):
        AwaitCanary().run(world)
        application = world.scenario.application
        min(world.own_replicas(), key=lambda replica: replica in world.canaries()).stop()
        world.add_replicas(application, [application.replicas, application.replicas + 1])


@step
class AddAndRemoveReplica:
    life_s: float

    def run(self, world):
        application = world.scenario.application
        world.add_replicas(application, [application.replicas])
        time.sleep(self.life_s)
        world.replicas[-1].stop()


@step
class SendTo:
    """Let NAT send new connections only to these members."""

    names: tuple[str, ...]

    def run(self, world):
        world.send_to([world.members[name] for name in self.names])


@step
class AddReplicasAt:
    """Start replicas at one member. NAT would spread those of one pod unevenly, because receipts take turns too."""

    name: str
    count: int

    def run(self, world):
        SendTo((self.name,)).run(world)
        first = len(world.own_replicas())
        world.add_replicas(world.scenario.application, range(first, first + self.count))


@step
class Migrate:
    """Run a script that has the application's name, until it ends."""

    life_s: float

    def run(self, world):
        script = world.own_replicas()[0].start_script(self.life_s)
        require(lambda: not script.is_supervised, "the migration has ended")
        assert script.process.status == 0, "the migration has failed"


@step
class StartProbes:
    """Run a short script that has the application's name on each replica, again and again."""

    pause_s: float

    def run(self, world):
        for replica in world.own_replicas():
            replica.start_script(0.2, [self.pause_s])


@step
class LaunchShortLived:
    """Launch a job or a crashing program, and wait until it has a history."""

    application: Application

    def run(self, world):
        world.launch(self.application)
        replica = world.replicas[-1]
        require(lambda: replica.readings >= EARLIER_RUNS, f"{replica} has run {EARLIER_RUNS} times")


@step
class RestartMember:
    """Restart a member, with the tree under test. Its remote programs fail over."""

    name: str
    down_s: float = 0

    def run(self, world):
        member = world.members[self.name]
        world.stop_member(member)
        time.sleep(self.down_s)
        member.is_upgraded = True
        world.start_members([member])


@step
class PartitionUntilProgramsMove:
    """Partition n1, which has all programs and the command, from the other members. Heal it once they have left it."""

    def run(self, world):
        first, *others = world.members.values()
        first.machine.drop_packets([member.host for member in others])
        programs = world.services()
        require(lambda: "moved to" in programs[0].log.read_text("utf-8"), "a program moves")
        time.sleep(JUDGING_TIME_S)
        first.machine.drop_packets([])


@step
class Retire:
    """Shut down a member's host permanently: first its programs, then the node."""

    name: str

    def run(self, world):
        member = world.members[self.name]
        for replica in world.replicas:
            if replica.machine is member.machine:
                replica.stop()
        world.stop_member(member)


@step
class EarlierAttempt:
    """Run the scenario's rollout, which must end rightly this time too."""

    def run(self, world):
        world.roll_out()


@step
class KillCommand:
    def run(self, world):
        world.command.process.signal("KILL")


@step
class StartWriter:
    """Let another team write twice a second, at each member in turn."""

    def run(self, world):
        world.writer.start()
        require(lambda: world.writer.acknowledged, "the other team has written")


@step
class UseRolloutToken:
    """Create a token with the previous release's command, and give it to the operator."""

    def run(self, world):
        environ = tree(PREVIOUS) | {"ONEVALUE_URL": world.members["n1"].host, "ONEVALUE_TOKEN": world.token}
        command = [*ONEVALUE, "token", "create", "ci-shop", "--rollout", f".{FLAG}"]
        variables = [f"{name}={text}" for name, text in environ.items()]
        output = world.operator.run("env", *variables, *command)
        world.token = output.strip()
