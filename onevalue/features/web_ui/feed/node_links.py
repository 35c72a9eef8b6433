"""Find the URLs at which a browser can open the web UI of other nodes.

Members announce only IP addresses, which certificates seldom cover. Their DNS names come from `--join` and
`--host-names`. This node cannot see their certificates and options, so it takes them to be set up like itself.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence

from onevalue.common.membership.members import Member
from onevalue.common.types import Address, host_port
from onevalue.replication.peers import programs_contact


class NodeLinks:
    """Chooses one host name or address for each member.

    Args:
        own_name: this node's name as a member.
        host_names: the names that this node accepts from browsers.
        is_certified: whether this node's certificate covers a name or an address. Without TLS, it covers all names.
    """

    def __init__(self, own_name: str, host_names: Iterable[str], is_certified: Callable[[str], bool]) -> None:
        self._own_name = own_name
        self._host_names = [_bare(name) for name in (own_name, *host_names)]
        self._is_certified = is_certified

    def urls(self, members: Sequence[Member], join_names: Mapping[str, Sequence[Address]]) -> dict[str, str]:
        """Return a URL for each other member that has a suitable one, by the member's name."""
        joined = _names_by_member(members, join_names)
        # If each node has its own certificate, this node's own entry in `--join` shows that such names work.
        trusts_join = any(map(self._works_here, joined[self._own_name]))
        urls = {}
        for member in members:
            contact = programs_contact(member)
            if member.name == self._own_name or contact is None or contact.original:
                continue
            hosts = [name for name in joined[member.name] if trusts_join or self._works_here(name)]
            hosts += filter(self._is_certified, self._listed_names_of(member))
            if not hosts and contact.scheme == "https" and self._is_certified(member.address):
                hosts = [member.address]
            if hosts:
                urls[member.name] = f"{contact.scheme}://{host_port(hosts[0], contact.port)}"
        return urls

    def _works_here(self, name: str) -> bool:
        return name in self._host_names and self._is_certified(name)

    def _listed_names_of(self, member: Member) -> list[str]:
        """Return those of `--host-names` that begin with the member's name, such as n2.example.com for n2."""
        prefix = f"{_bare(member.name)}."
        return [name for name in self._host_names if f"{name}.".startswith(prefix)]


def _names_by_member(members: Sequence[Member], join_names: Mapping[str, Sequence[Address]]) -> dict[str, list[str]]:
    """Omit a name that leads to several members, because a browser could end up at any of them."""
    member_at = {member.gossip_address: member.name for member in members}
    names = defaultdict(list)
    for name, addresses in join_names.items():
        found = {member_at[address] for address in addresses if address in member_at}
        if len(found) == 1:
            names[found.pop()].append(_bare(name))
    return names


def _bare(name: str) -> str:
    return name.lower().removesuffix(".")
