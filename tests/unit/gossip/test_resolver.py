"""The resolver finds addresses within a deadline, and without taking all threads."""

from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IResolutionReceiver
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from onevalue.gossip.joining import LOOKUP_EXPIRY_S, LOOKUPS_MAX, RESOLVE_TIME_MAX_S, Resolver
from tests.support.gossip.memory_reactor import GossipReactor, Names


class ResolverTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.reactor = GossipReactor()
        self.names = Names()
        self.reactor.nameResolver = self.names
        self.resolver = Resolver(self.reactor)

    def found(self, lookup: Deferred[list[str]]) -> list[str]:
        return self.successResultOf(lookup)

    def pending(self, lookup: Deferred[Any]) -> None:
        self.assertNoResult(lookup)

    def test_numeric_hosts_are_not_looked_up(self) -> None:
        assert self.found(self.resolver.resolve("10.0.0.1")) == ["10.0.0.1"]
        assert self.found(self.resolver.resolve("0:0:0:0:0:0:0:1")) == ["::1"]
        assert not self.names.asked

    def test_a_name_resolves_to_unique_addresses(self) -> None:
        lookup = self.resolver.resolve("n1.example")
        assert verifyObject(IResolutionReceiver, self.names.asked[0][1])
        self.names.respond(0, "10.0.0.2", "10.0.0.1", "10.0.0.2")
        assert self.found(lookup) == ["10.0.0.2", "10.0.0.1"]
        assert not self.reactor.getDelayedCalls()

    def test_an_unknown_name_resolves_to_nothing(self) -> None:
        lookup = self.resolver.resolve("n1.example")
        self.names.respond(0)
        assert self.found(lookup) == []

    def test_a_lookup_has_a_deadline(self) -> None:
        lookup = self.resolver.resolve("n1.example")
        self.reactor.advance(RESOLVE_TIME_MAX_S)
        assert self.found(lookup) == []
        assert self.found(self.resolver.resolve("n1.example")) == []
        self.names.respond(0, "10.0.0.1")
        self.pending(self.resolver.resolve("n1.example"))
        assert len(self.names.asked) == 2

    def test_lookups_are_bounded(self) -> None:
        for index in range(LOOKUPS_MAX):
            self.pending(self.resolver.resolve(f"n{index}.example"))
        assert self.found(self.resolver.resolve("other.example")) == []
        self.reactor.advance(LOOKUP_EXPIRY_S)
        self.pending(self.resolver.resolve("other.example"))
        assert len(self.names.asked) == LOOKUPS_MAX + 1

    def test_a_lookup_can_be_cancelled(self) -> None:
        lookup = self.resolver.resolve("n1.example")
        lookup.cancel()
        assert self.found(lookup) == []
        assert not self.reactor.getDelayedCalls()

    def test_an_invalid_host_name_resolves_to_nothing(self) -> None:
        """With an empty or overlong label, Twisted's resolver would log a traceback and never finish."""
        for host in ["x" * 64 + ".example", "a..b", "\udcff"]:
            assert self.found(self.resolver.resolve(host)) == []
        assert not self.names.asked
