"""Explain why hosts are missing. This covers `--join` hosts, and failed members whose messages are unreadable."""

from collections.abc import Iterable, Mapping, Sequence

from onevalue.common.addresses import is_loopback, split_host_port
from onevalue.common.members import HAS_LEFT, NOT_FOUND, NOT_JOINED, Member, Status
from onevalue.common.types import GOSSIP_PORT_DEFAULT, Address, host_port
from onevalue.gossip.serf.join_addresses import Tried
from onevalue.gossip.swim.unreadable import ANY_PORT, OTHER_LABEL


def absent(targets: Sequence[Tried], members: Sequence[Member], unreadable: Mapping[Address, str]) -> dict[str, str]:
    """Return the missing hosts, each with a reason such as "has not joined"; see IMembership.

    Args:
        targets: each join address, with the outcome of the last attempt to dial it.
        members: all known members, including this node and lost ones.
        unreadable: the reason for each address whose messages are unreadable; see `Unreadable.found`.
    """
    if not targets and not unreadable:
        return {}
    taken = {member.address for member in members if member.is_present}
    # Match by address and by name, since a name may not resolve here. Only a few of all members are needed.
    known: dict[Address | str, list[Member]] = {}
    hosts = {host for target in targets for host, _ in target.addresses}
    names = {split_host_port(target.text, GOSSIP_PORT_DEFAULT)[0] for target in targets}
    for member in members:
        if member.address in hosts or member.name in names:
            known.setdefault(member.gossip_address, []).append(member)
            known.setdefault(member.name, []).append(member)

    def why(addresses: Sequence[Address]) -> str | None:
        found = [unreadable.get(address) for address in addresses]
        # A stream does not reveal its sender's gossip port, so the sender may be any node on that host.
        found += [unreadable.get((host, ANY_PORT)) for host, _ in addresses if host not in taken]
        # With encryption, a wrong label looks like a wrong key until that node opens a stream itself.
        return OTHER_LABEL if OTHER_LABEL in found else next(filter(None, found), None)

    unreadable_hosts = {host for host, _ in unreadable}
    found = {
        member.name: text
        for member in members
        if member.address in unreadable_hosts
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
        elif not target.responded:  # a node that responds but is not a member at this address advertises another
            found[short(host, port)] = why(target.addresses) or NOT_JOINED
    return found


def short(host: str, port: int) -> str:
    """Format an address, omitting the default port."""
    return host if port == GOSSIP_PORT_DEFAULT else host_port(host, port)


def _is_this_machine(addresses: Sequence[Address], taken: Iterable[str]) -> bool:
    """Return whether the addresses lead only to this machine, while the members are on other machines.

    Debian maps a machine's own name to 127.0.1.1, where its node may not listen.
    """
    is_local = bool(addresses) and all(is_loopback(host) for host, _ in addresses)
    return is_local and not any(map(is_loopback, taken))
