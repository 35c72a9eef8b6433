"""Test slices: in a large cluster, the origin and the heads of the slices reach every member."""

import math
from collections import Counter

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import EVENT_NAME, Member, Status, UserEvent
from onevalue.replication.events.payloads import encode_event
from onevalue.replication.events.rumours import slices, targets_of_head, targets_of_origin
from tests.support.replication.node import Node, member, members, state

MAX = 1000


def copies(all_members: list[Member], origin: str) -> Counter[str]:
    straight = targets_of_origin(all_members, origin, MAX)
    got = Counter(one.name for one in straight)
    for head in straight:
        got.update(one.name for one in targets_of_head(all_members, head.name, MAX))
    return got


class SliceTests(SynchronousTestCase):
    def test_slices_form_a_square(self) -> None:
        for count in (0, 1, 2, 3, 4, 5, 99, 100, 101, 1500, 5000):
            all_members = members(count)
            cut = slices(all_members)
            assert [one for run in cut for one in run] == all_members
            assert all(0 < len(run) <= math.isqrt(count) + 1 for run in cut)
            assert len(cut) <= math.sqrt(count) + 1

    @pytest.mark.slow
    def test_a_small_cluster_is_reached_directly(self) -> None:
        for count in (1, 2, 500, MAX + 1):
            all_members = members(count)
            for origin in (all_members[0].name, all_members[-1].name):
                assert copies(all_members, origin) == Counter(one.name for one in all_members if one.name != origin)
                assert all(
                    targets_of_head(all_members, one.name, MAX) == [] for one in all_members[:: max(1, count // 9)]
                )

    @pytest.mark.slow
    def test_a_large_cluster_is_reached_through_heads(self) -> None:
        for count in (MAX + 2, MAX + 3, 1500, 2500):
            all_members = members(count)
            size = math.isqrt(count) + 1
            for origin in [all_members[index].name for index in (0, 1, size, size + 1, count // 2, count - 1)]:
                got = copies(all_members, origin)
                got.pop(origin, None)
                assert got == Counter(one.name for one in all_members if one.name != origin)
                assert len(targets_of_origin(all_members, origin, MAX)) <= 2 * size + 1

    def test_departed_members_are_not_heads(self) -> None:
        all_members = [
            Member(one.name, one.address, one.port, Status.FAILED, suspect=False, tags={}) if index % 3 == 0 else one
            for index, one in enumerate(members(2400))
        ]
        alive = [one.name for one in all_members if one.status is Status.ALIVE]
        got = copies(all_members, alive[7])
        got.pop(alive[7], None)
        assert got == Counter(name for name in alive if name != alive[7])

    def test_a_head_sends_a_relayed_event_on_to_its_slice(self) -> None:
        others = members(1500)
        all_members = [*others, member("me")]
        cut = slices(all_members)
        for name, expected in ((cut[3][0].name, [one.name for one in cut[3][1:]]), (cut[3][1].name, [])):
            node = Node(name)
            node.set_peers(*[one for one in all_members if one.name != name])
            payload = encode_event(state(1, 1))
            node.replicator.receive_events([UserEvent(EVENT_NAME, payload, b"raw", relay_wanted=True)], node.now)
            node.turn()
            [(_, rumour)] = node.rumours
            assert (rumour.payload, rumour.raw) == (None, b"raw")
            assert [one.name for one in rumour.direct] == expected
