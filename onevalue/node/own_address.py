"""Follow the address of this host: it may change by DHCP, or come only when the network does.

A node to which nobody has said `--advertise` tells the others the address from which it speaks to them. It keeps that
address as long as the host has it, and the others reach it there. So does a node with a name in `--advertise` until a
name server knows the name; then it keeps that address. A node with the address of `--bind` joins the others as soon as
the host has it.

A node without members also follows changes of the routing table, such as a VPN that comes up after the start.
"""

from collections.abc import Sequence
from itertools import islice

from twisted.logger import Logger

from onevalue.common.addresses import has_address, is_loopback, is_numeric, source_towards, split_host_port
from onevalue.common.membership import IEngine
from onevalue.common.services import RepeatingService
from onevalue.common.types import GOSSIP_PORT_DEFAULT, Address, Reactor
from onevalue.gossip.joining import Resolver
from onevalue.gossip.service import GossipService
from onevalue.node.config import NodeConfig

LOOK_INTERVAL_S = 2.0
"""Time between two looks. One takes some 30 microseconds, and sends nothing, unless it has to look up a name."""

ASKED_MAX = 8
"""Members, and join addresses, towards which a look tries to find the address."""


def own_address(config: NodeConfig, reactor: Reactor, engine: IEngine) -> Sequence["OwnAddress"]:
    """Return what looks after the address of this node; nothing beside a Serf agent, which has an address itself."""
    return [OwnAddress(config, reactor, engine)] if isinstance(engine, GossipService) else []


class OwnAddress(RepeatingService):
    """Tells the members when this host has another address, and the log when they do not reach this node at its own.

    Args:
        config: the options of the node. If they name an address, it stays.
        reactor: delayed calls.
        engine: the node as a member.
    """

    name = "search for this host's address"
    _log = Logger()

    def __init__(self, config: NodeConfig, reactor: Reactor, engine: GossipService) -> None:
        super().__init__(reactor, LOOK_INTERVAL_S)
        self._http = config.http
        self._bind = config.bind[0]
        self._speaks_ipv6 = ":" in config.bind[0]
        hosts = [split_host_port(text, GOSSIP_PORT_DEFAULT)[0] for text in config.join]
        self._join = [host for host in hosts if is_numeric(host)][:ASKED_MAX]  # names would ask the name server
        self._follows = config.finds_address
        self._name = config.advertised_name
        self._resolver = Resolver(reactor)
        self._engine = engine
        self._side = engine.serf_side
        self._side.lacks = None if has_address(self._bind) else self._bind
        self._unreached = engine.unreached()
        self._answered: dict[bool, str] = {}  # who answered a join last, by whether that was over IPv6
        self._sources: dict[str, str | None] = {}  # source address towards each host dialled while alone
        self._side.observe_joins(before=self._dialling, after=self._joined)

    def startService(self) -> None:
        """Start, and warn if the name in --advertise does not resolve."""
        super().startService()
        if self._name:
            self._log.warn("--advertise {name} does not resolve; retrying. Check the name and DNS", name=self._name)

    def _dialling(self, address: Address) -> None:
        """Update this node's address before a join, or the other node would learn a wrong one."""
        host = address[0]
        self._follow_routes()
        self._find([host])
        if self._follows and len(self._sources) < ASKED_MAX and self._is_alone():
            self._sources.setdefault(host, source_towards(host))

    def _follow_routes(self) -> None:
        """Move to the new source address if the route to a dialled host has changed.

        Only a change counts: join addresses on different networks would otherwise make the address flap.
        """
        before = self._sources
        current = {host: source_towards(host) for host in before}
        self._sources = current if current and self._is_alone() else {}  # first, as a move dials again
        if changed := [host for host in before if current[host] != before[host]]:
            self._find(changed, doubted=True)

    def _is_alone(self) -> bool:
        return not any(each.is_present and each.name != self._side.name for each in self._side.members())

    def _tick(self) -> None:
        self._look_for_bind()
        self._follow_routes()
        if self._name:
            self._resolver.resolve(self._name).addCallback(self._found)
        before, self._unreached = self._unreached, self._engine.unreached()
        if self._unreached is not None and before is None:
            self._log.warn("{why}", why=self._unreached)
        others = (each.address for each in self._side.members() if each.name != self._side.name)
        better = self._better_way()
        doubted = self._unreached is not None or bool(better)
        self._find([*better, *islice(others, ASKED_MAX), *self._join], doubted=doubted)

    def _joined(self, address: Address) -> None:
        host = address[0]
        self._answered[":" in host] = host

    def _better_way(self) -> list[str]:
        """Return who has answered over IPv4, if this node tells an IPv6 address and nobody has answered over that.

        And the other way round. A name may have addresses of both kinds where the network carries only one.
        """
        is_ipv6 = ":" in self._side.address[0]
        if is_ipv6 in self._answered or not self._answered or not self._speaks_ipv6:
            return []
        return [self._answered[not is_ipv6]]

    def _look_for_bind(self) -> None:
        """Note whether this host has the address at which gossip listens. Once it is back, dial the others at once."""
        lacked, self._side.lacks = self._side.lacks, None if has_address(self._bind) else self._bind
        if lacked and not self._side.lacks:
            self._log.info("this host has {bind} now: joining the others", bind=self._bind)
            told = self._side.address[0]
            self._side.move(told, self._http.tag(told))

    def _found(self, hosts: Sequence[str]) -> None:
        """Take the address that the name in --advertise has now, and stay there."""
        found = next((host for host in hosts if self._speaks_ipv6 or ":" not in host), None)
        if found is None or not self._name or not self.running:
            return
        self._log.info("{name} is {found}: telling the others", name=self._name, found=found)
        self._name, self._follows = "", False
        self._side.move(found, self._http.tag(found))

    def _find(self, others: Sequence[str], *, doubted: bool = False) -> None:
        """Take the address from which this host speaks to the first of these to which there is a way.

        Stay at the address that the node has told, if the host still has it, and nobody has `doubted` it.
        """
        told = self._side.address[0]
        is_good = not doubted and not is_loopback(told) and source_towards(told) == told
        if is_good or not self._follows:
            return
        ways = (source_towards(other) for other in others if self._speaks_ipv6 or ":" not in other)
        found = next((way for way in ways if way is not None and not is_loopback(way)), told)
        if found != told:
            self._log.info("this host is at {found} now: telling the others", found=found)
            self._side.move(found, self._http.tag(found))
