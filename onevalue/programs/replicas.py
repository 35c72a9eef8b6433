"""Group streams into applications and replicas.

A replica is named after its host. If a program does not say what that is, its address stands in. But many hosts can
share an address, behind NAT or a proxy. A replica is then that address at one member, such as `10.0.0.9@m1`.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable

from onevalue.programs.streams import Application, Stream


def by_application(streams: Iterable[Stream]) -> dict[Application, list[Stream]]:
    groups = defaultdict(list)
    for stream in streams:
        groups[stream.application].append(stream)
    return dict(groups)


def shared_addresses(streams: Iterable[Stream]) -> set[str]:
    """Return the addresses from which one application is connected to several members at once."""
    members = defaultdict(set)
    for stream in streams:
        if stream.ending is None and stream.is_known_by_address:
            members[stream.address].add(stream.stage_host)
    return {address for address, names in members.items() if len(names) > 1}


def replica_of(stream: Stream, shared: Collection[str]) -> str:
    """Return the name of a program's replica. `shared` are the `shared_addresses` of its application."""
    if stream.is_known_by_address and stream.address in shared:
        return stream.host_at_member
    return stream.host


def connected_replicas(streams: Collection[Stream]) -> dict[str, list[Stream]]:
    """Return the open streams of one application, by replica."""
    shared = shared_addresses(streams)
    replicas = defaultdict(list)
    for stream in streams:
        if stream.ending is None:
            replicas[replica_of(stream, shared)].append(stream)
    return dict(replicas)
