"""Says who should be there and is not, and why: hosts of the join addresses, and failed members with another key."""

from collections.abc import Iterable, Mapping, Sequence

from onevalue.common.addresses import is_loopback, split_host_port
from onevalue.common.members import HAS_LEFT, NOT_FOUND, NOT_JOINED, Member, Status
from onevalue.common.types import GOSSIP_PORT_DEFAULT, Address, host_port
from onevalue.gossip.serf.join_addresses import Tried
from onevalue.gossip.swim.unreadable import ANY_PORT, OTHER_LABEL


def absent(targets: Sequence[Tried], members: Sequence[Member], unreadable: Mapping[Address, str]) -> dict[str, str]:
    """Return who is absent, each with a predicate; see IMembership.

    Args:
        targets: the join addresses after their last attempts.
        members: all that are known, this node and the lost ones among them.
        unreadable: what is wrong at the addresses whose messages this node cannot read, see `Unreadable.found`.
    """
    if not targets and not unreadable:
        return {}
    taken = {member.address for member in members if member.is_present}
    # By address, and by name: a name need not lead anywhere from here. Of thousands of members few are asked for.
    known: dict[Address | str, list[Member]] = {}
    hosts = {host for target in targets for host, _ in target.addresses}
    names = {split_host_port(target.text, GOSSIP_PORT_DEFAULT)[0] for target in targets}
    for member in members:
        if member.address in hosts or member.name in names:
            known.setdefault(member.gossip_address, []).append(member)
            known.setdefault(member.name, []).append(member)

    def why(addresses: Sequence[Address]) -> str | None:
        found = [unreadable.get(address) for address in addresses]
        # A stream does not tell the port of its sender, which may be any node of that host.
        found += [unreadable.get((host, ANY_PORT)) for host, _ in addresses if host not in taken]
        # A node of another label with keys looks as if it had another key, until it opens a stream itself.
        return OTHER_LABEL if OTHER_LABEL in found else next(filter(None, found), None)

    strangers = {host for host, _ in unreadable}
    found = {
        member.name: text
        for member in members
        if member.address in strangers
        and member.status is Status.FAILED
        and (text := why([member.gossip_address])) is not None
    }
    for target in targets:
        host, port = split_host_port(target.text, GOSSIP_PORT_DEFAULT)
        keys: list[Address | str] = [host, *target.addresses]
        there = [member for key in keys for member in known.get(key, [])]
        if any(member.status is not Status.LEFT for member in there) or _is_this_machine(target.addresses, taken):
            continue
        if there:
            found.update({member.name: why([member.gossip_address]) or HAS_LEFT for member in there})
        elif not target.addresses:
            found[short(host, port)] = NOT_FOUND
        elif not target.answered:  # who answers and is no member at this address advertises another one
            found[short(host, port)] = why(target.addresses) or NOT_JOINED
    return found


def short(host: str, port: int) -> str:
    """Return an address as people write it: without the default port."""
    return host if port == GOSSIP_PORT_DEFAULT else host_port(host, port)


def _is_this_machine(addresses: Sequence[Address], taken: Iterable[str]) -> bool:
    """Return whether addresses lead to this machine alone, while members are on others.

    Debian gives the name of a machine the address 127.0.1.1, where its node need not listen.
    """
    is_local = bool(addresses) and all(is_loopback(host) for host, _ in addresses)
    return is_local and not any(map(is_loopback, taken))
