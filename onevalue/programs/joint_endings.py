"""Recognize streams that a proxy may have closed, while their programs run on.

A member cannot tell who closed a connection. But when a proxy dies, the streams of several hosts end together at its
address, and none outlives them. A fatal value looks the same, so these streams still count as exits in a rollout.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Collection
from itertools import accumulate
from operator import attrgetter
from typing import Final

from onevalue.programs.streams import Ending, Stream

SLOT_S: Final = 0.5
"""Streams end together if they end in the same slot of time, or in adjacent ones."""


class JointEndings:
    """An index of a table's streams. Remove a stream before it changes, and add it again afterwards."""

    def __init__(self) -> None:
        self._hosts: dict[tuple[str, bool, int], Counter[str]] = {}  # of the closed streams, by `_key`
        self._groups: dict[tuple[str, str], set[Stream]] = {}
        self._survivors: dict[tuple[str, str], _Survivors] = {}  # a cache

    def add(self, stream: Stream) -> None:
        self._survivors.pop(_group(stream), None)
        self._groups.setdefault(_group(stream), set()).add(stream)
        if stream.ending is Ending.CLOSED:
            self._hosts.setdefault(_key(stream), Counter())[_host(stream)] += 1

    def remove(self, stream: Stream) -> None:
        group = _group(stream)
        self._survivors.pop(group, None)
        self._groups[group].remove(stream)
        if not self._groups[group]:
            del self._groups[group]
        if stream.ending is not Ending.CLOSED:
            return
        hosts = self._hosts[_key(stream)]
        hosts[_host(stream)] -= 1
        if not hosts[_host(stream)]:
            del hosts[_host(stream)]
        if not hosts:
            del self._hosts[_key(stream)]

    def includes(self, stream: Stream) -> bool:
        """Return whether a proxy's death may have closed this stream, instead of its program."""
        if not self._has_ended_with_another_host(stream):
            return False
        group = _group(stream)
        if group not in self._survivors:
            self._survivors[group] = _Survivors(self._groups[group])
        return not self._survivors[group].outlive(stream)

    def _has_ended_with_another_host(self, stream: Stream) -> bool:
        address, is_unnamed, slot = _key(stream)
        for near in (slot - 1, slot, slot + 1):
            if any(host != _host(stream) for host in self._hosts.get((address, is_unnamed, near), ())):
                return True
        return False


class _Survivors:
    """Finds namesakes that stayed connected, as in a deployment. They show that the proxy is alive."""

    def __init__(self, namesakes: Collection[Stream]) -> None:
        ordered = sorted(namesakes, key=attrgetter("began_s"))
        self._began_s = [stream.began_s for stream in ordered]
        self._last_ended_s = list(accumulate((stream.ended_s for stream in ordered), max))

    def outlive(self, stream: Stream) -> bool:
        # Even one that began just before counts: a stalled member sees a stream's end after its program has moved.
        earlier = bisect_left(self._began_s, stream.ended_s)
        return earlier > 0 and self._last_ended_s[earlier - 1] > stream.ended_s + 2 * SLOT_S


def _group(stream: Stream) -> tuple[str, str]:
    """Return what a stream has in common with those that can be its `_Survivors`."""
    return stream.name, stream.address


def _key(stream: Stream) -> tuple[str, bool, int]:
    """A client that names its host and a provider that does not may well share one, so they are not compared."""
    return stream.address, stream.is_known_by_address, int(stream.ended_s // SLOT_S)


def _host(stream: Stream) -> str:
    if stream.is_known_by_address:
        return stream.host_at_member
    return stream.traits.hostname  # "" for local programs, also at several members on one machine
