"""Joins other nodes, by address or by name.

`Joiner` runs the attempts: it looks up the host name and asks the core for a push/pull with each address found.
`Dialler` decides when each join address is due. `Resolver` looks up names, each within a deadline.
"""

from collections.abc import Callable, Sequence
from functools import partial
from ipaddress import ip_address
from typing import Any

from twisted.internet.defer import Deferred, DeferredList, gatherResults, maybeDeferred, succeed
from twisted.internet.interfaces import IAddress, IHostResolution, IResolutionReceiver
from twisted.python.failure import Failure
from zope.interface import implementer

from onevalue.common.monitoring.logs import LimitedLog
from onevalue.common.net.addresses import split_host_port
from onevalue.common.scheduling.deferreds import InFlight
from onevalue.common.types import GOSSIP_PORT_DEFAULT, Address, Reactor
from onevalue.gossip.serf.join_addresses import Dialler

RESOLVE_TIME_MAX_S = 5.0  # the timeout of a DNS lookup

LOOKUPS_MAX = 6
"""The most concurrent lookups. Further ones fail at once.

Each lookup occupies one of the reactor's ten threads, for 30 s if the name server is down. Those threads are also
needed to decode large gossip messages.
"""

LOOKUP_EXPIRY_S = 60.0  # after this time, an unfinished lookup no longer counts towards LOOKUPS_MAX
SETTLING_TIME_MAX_S = 1.0  # how long a stopping node waits for joins that it has just started
_UNRESOLVED = "its name does not resolve"

Errors = list[str | None]  # the results of several push/pulls: None for a success, otherwise the error


class Joiner:
    """Runs all of a node's join attempts.

    Args:
        lines: logs when a join address starts or stops responding.
        begin: starts a push/pull with an address, and returns the id with which `ended` will be called. If it is also
            given a node name, the push/pull happens only if the node at that address has that name.
        changed: called after each step, because the core may then have output.

    Attributes:
        about_to_join: called with each address before its push/pull. Must not raise.
        has_joined: called with each address whose push/pull succeeded. Must not raise.
    """

    def __init__(
        self,
        *,
        reactor: Reactor,
        dialler: Dialler,
        lines: LimitedLog,
        begin: Callable[[Address, str], int],
        changed: Callable[[], None],
        is_name_disputed: Callable[[], bool],
    ) -> None:
        self.about_to_join: Callable[[Address], object] = lambda _: None
        self.has_joined: Callable[[Address], object] = lambda _: None
        self._reactor = reactor
        self._dialler = dialler
        self._lines = lines
        self._resolver = Resolver(reactor)
        self._begin = begin
        self._changed = changed
        self._is_name_disputed = is_name_disputed
        self._lookups = InFlight()
        self._waiting: dict[int, Deferred[Errors]] = {}
        self._responded: dict[str, bool] = {}  # whether each join address responded last time
        self._stopped = False

    def dial(self) -> None:
        """Dial each join address that is due, and report the end of each attempt to the dialler."""
        for target in self._dialler.due(self._reactor.seconds()):
            attempt: Deferred[Errors] = maybeDeferred(self._attempt, target, partial(self._dialler.resolved, target))
            attempt.addBoth(self._dialled, target)

    def join(self, addresses: Sequence[str]) -> Deferred[int]:
        """Dial these addresses once, and fire with the number of successful push/pulls."""
        return self.outcomes(addresses).addCallback(lambda outcomes: sum(errors.count(None) for errors in outcomes))

    def outcomes(self, addresses: Sequence[str]) -> Deferred[list[Errors]]:
        """Dial these addresses once, and fire with a list of results for each. An invalid address yields one error."""
        attempts = [maybeDeferred(self._attempt, text, list) for text in addresses]
        for attempt in attempts:
            attempt.addErrback(lambda failure: [failure.getErrorMessage()])
        return gatherResults(attempts, consumeErrors=True)

    def ended(self, request_id: int, error: str | None) -> None:
        """Record the result of a push/pull: None for a success, otherwise the error."""
        waiter = self._waiting.pop(request_id, None)
        if waiter is not None:
            waiter.callback([error])

    def moved(self, own: Address) -> None:
        """Redial lost members after this node's address has changed, since the network may have been down."""
        self._dialler.moved(own, self._reactor.seconds())

    def settled(self) -> Deferred[None]:
        """Fire when no push/pull is in progress, or after SETTLING_TIME_MAX_S. Never fails."""
        settled: Deferred[None] = Deferred()

        def end(_: object) -> None:
            if not settled.called:  # otherwise it has timed out
                settled.callback(None)

        DeferredList(list(self._waiting.values())).addCallback(end)
        return settled.addTimeout(SETTLING_TIME_MAX_S, self._reactor).addErrback(lambda _: None)

    def stop(self) -> None:
        """Cancel all lookups, and begin no more push/pulls."""
        self._stopped = True
        self._lookups.cancel()

    def _attempt(self, text: str, choose: Callable[[Sequence[Address]], Sequence[Address]]) -> Deferred[Errors]:
        """Resolve `HOST`, `HOST:PORT` or `NAME/HOST`, and push/pull with each address that `choose` selects."""
        name, _, where = text.rpartition("/")
        host, port = split_host_port(where, GOSSIP_PORT_DEFAULT)
        lookup = self._lookups.add(self._resolver.resolve(host))

        def found(hosts: list[str]) -> Deferred[Errors]:
            addresses = choose([(host, port) for host in hosts])
            responses = _gathered([self._push_pull(address, name) for address in ([] if self._stopped else addresses)])
            self._changed()
            return responses if hosts else succeed([_UNRESOLVED])

        return lookup.addCallback(found)

    def _push_pull(self, address: Address, name: str) -> Deferred[Errors]:
        self.about_to_join(address)
        responded: Deferred[Errors] = Deferred()
        self._waiting[self._begin(address, name)] = responded

        def ended(errors: Errors) -> Errors:
            if None in errors:
                self.has_joined(address)
            return errors

        return responded.addCallback(ended)

    def _dialled(self, result: Errors | Failure, target: str) -> None:
        if isinstance(result, Failure):
            self._lines.failure("dialling {target} failed; this node will try again", result, target=target)
        elif result and not self._stopped:  # no result: all addresses were this node's own, and were not dialled
            self._log_change(target, result)
        responded = not isinstance(result, Failure) and None in result
        self._dialler.over(target, self._reactor.seconds(), responded=responded)
        self._changed()

    def _log_change(self, target: str, errors: Errors) -> None:
        responses = None in errors
        if responses == self._responded.get(target) or (not responses and self._dialler.is_satisfied(target)):
            return
        self._responded[target] = responses
        if not responses:
            self._log_failure(target, errors[0])
        elif self._is_name_disputed():
            line = "reached {target}, but this node cannot join while another has its name (--name)"
            self._lines.warn(line, target=target)
        else:
            self._lines.info("joined at {target}", target=target)

    def _log_failure(self, target: str, reason: str | None) -> None:
        line = "nobody to join at {target} yet, will keep trying: {reason}"
        if reason == _UNRESOLVED:
            self._lines.warn(line, target=target, reason=reason)
            return
        _, port = split_host_port(target.rpartition("/")[2], GOSSIP_PORT_DEFAULT)
        if port != GOSSIP_PORT_DEFAULT:
            line += ". Check that {port} is that node's gossip port ({default} by default), not its HTTP port"
        self._lines.info(line, target=target, reason=reason, port=port, default=GOSSIP_PORT_DEFAULT)


def _gathered(push_pulls: list[Deferred[Errors]]) -> Deferred[Errors]:
    """Fire with the results of all push/pulls in one list."""
    results: Deferred[list[tuple[bool, Errors]]] = DeferredList(push_pulls, consumeErrors=True)
    return results.addCallback(lambda pairs: [error for success, errors in pairs if success for error in errors])


class Resolver:
    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._started_at: dict[str, float] = {}  # names whose lookup has not ended, and when it began

    def resolve(self, host: str) -> Deferred[list[str]]:
        """Fire with the numeric addresses of a host, in the resolver's order. Never fails.

        The list is empty if the name is unknown, the lookup times out or is cancelled, the same name is already being
        resolved, or there are too many lookups.
        """
        try:
            return succeed([str(ip_address(host))])
        except ValueError:
            pass
        now = self._reactor.seconds()
        self._started_at = {name: at for name, at in self._started_at.items() if now - at < LOOKUP_EXPIRY_S}
        if host in self._started_at or len(self._started_at) >= LOOKUPS_MAX or not _is_resolvable(host):
            return succeed([])
        self._started_at[host] = now
        receiver = _Receiver(lambda: self._started_at.pop(host, None))
        self._reactor.nameResolver.resolveHostName(receiver, host)
        return receiver.done.addTimeout(RESOLVE_TIME_MAX_S, self._reactor).addErrback(lambda _: [])


def _is_resolvable(host: str) -> bool:
    """Return False for a name that Twisted's resolver cannot encode, since that lookup would log an error and hang."""
    try:
        return bool(host.encode("idna"))
    except UnicodeError:
        return False


@implementer(IResolutionReceiver)
class _Receiver:
    def __init__(self, ended: Callable[[], object]) -> None:
        self._ended = ended
        self._hosts: dict[str, None] = {}
        self.done: Deferred[list[str]] = Deferred()

    def resolutionBegan(self, resolutionInProgress: IHostResolution) -> None:
        """See IResolutionReceiver."""

    def addressResolved(self, address: IAddress) -> None:
        found: Any = address
        self._hosts[found.host] = None

    def resolutionComplete(self) -> None:
        self._ended()
        if not self.done.called:
            self.done.callback(list(self._hosts))
