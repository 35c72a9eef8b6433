"""A base class for tests of fleet health."""

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.health.node_status import HostStatus
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.fakes import make_member
from tests.support.web.node import WebNode


class FleetTestCase(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.node = WebNode(clock=self.clock, serves=False)
        self.fleet, self.membership, self.store = self.node.fleet, self.node.membership, self.node.store
        self.set_peers("n1", "n2", "n3")

    def set_peers(self, *names, **more):
        self.membership.set_members(*(make_member(name, http="http:8080") for name in names), *more.values())

    def write(self, value=7, origin="n1"):
        state = State(Generation(self.store.current.generation + 1), value, origin, 12.5)
        assert self.store.merge(state, Source.EVENT)
        return state

    def receive(self, name, state, **more):
        """Deliver a host's report that it holds a state."""
        self.fleet.record(name, HostStatus(state.tag, **more), self.clock.seconds())

    def condition(self, name):
        [found] = [member for member in self.fleet.members() if member.name == name]
        return self.fleet.condition(found)
