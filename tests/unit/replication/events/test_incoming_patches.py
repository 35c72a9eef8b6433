"""Test delta events: the patch format, and how nodes send, apply, keep and relay patches."""

import json
from random import Random
from unittest.mock import patch

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.membership.members import EVENT_NAME, UserEvent
from onevalue.common.types import Generation
from onevalue.document import encoding
from onevalue.document.hashing import BLOCK_SIZE
from onevalue.document.patches import apply_patch, make_patch
from onevalue.document.paths import find, with_key
from onevalue.document.values import VALUE_DEPTH_MAX, WHOLE_SIZE_MAX, Value, canonical, tag_of
from onevalue.replication.anti_entropy.fetching import REORDER_S, WAIT_MAX_S
from onevalue.replication.events.incoming_patches import DIVERGED_KEYS_MAX, PATCHES_KEPT_MAX, Patched
from onevalue.replication.events.payloads import OWN_EVENT_SIZE_MAX, Announced, decode_event
from onevalue.replication.events.rumours import DIRECT_COPIES_BURST, slices
from onevalue.replication.sync_messages import SyncMessage
from onevalue.store.crdt.local_writes import apply_write
from onevalue.store.rollout_stage import Stage, staged
from onevalue.store.state import EPOCH_SIZE, MESSAGE_SIZE_MAX, State
from onevalue.store.store import Source
from tests.support.replication.node import Node, member, members

WRITER = "ip-10-120-33-214.eu-central-1.compute.internal"
PATH = ("payments", "limits", "eu-central", "requests_per_s")
DOCUMENT: dict[str, Value] = {
    "payments": {"limits": {"eu-central": {"requests_per_s": 0}}},
    "allowed": [f"customer-{number}" for number in range(500)],
}
FIRST = State(Generation(100_000), DOCUMENT, WRITER, 5.0)


def pair(initial: State = FIRST) -> tuple[Node, Node]:
    writer, reader = Node(WRITER, initial=initial), Node("reader", initial=initial)
    writer.now = reader.now = 1.7e9 + 0.1234567
    for node, other in (writer, reader), (reader, writer):
        node.set_peers(member(other.replicator.name))
        node.respond(other.replicator.name, other.store.current)
        node.asked.clear()
    return writer, reader


def last_event(node: Node) -> UserEvent:
    node.turn()
    payload = [rumour.payload for _, rumour in node.rumours if rumour.payload][-1]
    return UserEvent(EVENT_NAME, payload, payload, relay_wanted=True)


def write(node: Node, value: Value, author: str = "", message: str = "") -> UserEvent:
    node.run(1.0)
    base = node.store.current
    state = State(Generation(base.generation + 1), value, node.replicator.name, node.now, author, message)
    node.store.merge(apply_write(base, state, node.store.writer), Source.SET)
    return last_event(node)


def limit(number: Value) -> Value:
    return with_key(DOCUMENT, PATH, number)


def deliver(node: Node, *events: UserEvent) -> None:
    for event in events:
        node.replicator.receive_events([event], node.now)
    node.turn()


def edited(event: UserEvent, **fields: Value) -> UserEvent:
    return UserEvent(EVENT_NAME, canonical(json.loads(event.payload) | fields), b"raw", relay_wanted=True)


def assert_in_sync_without_fetch(writer: Node, reader: Node) -> None:
    reader.run(10.0)
    assert reader.store.current.json_with_context == writer.store.current.json_with_context
    assert (reader.asked, reader.replicator.missed) == ([], None)


def random_value(rng: Random, depth: int) -> Value:
    """Return a value from a small space, so that two of them often overlap."""
    match rng.randrange(4) if depth else 0:
        case 0:
            return rng.choice([None, 0, 0.0, False, 1, True, "", "a"])
        case 1:
            return [random_value(rng, depth - 1) for _ in range(rng.randrange(4))]
        case _:
            return {key: random_value(rng, depth - 1) for key in rng.sample("abc", rng.randrange(4))}


class DivergenceTests(SynchronousTestCase):
    def diverged(self, key_count):
        """Return a writer, and a reader with a write of many keys that the writer lacks."""
        writer, reader = pair()
        write(reader, DOCUMENT | {"group": {f"key{number}": 1 for number in range(key_count - 1)}})
        reader.sources.clear()
        return writer, reader

    def test_a_patch_is_merged_beside_a_smaller_write(self):
        writer, reader = self.diverged(DIVERGED_KEYS_MAX)
        deliver(reader, write(writer, limit(1)))
        assert find(reader.store.current.value, PATH) == 1

    def test_one_merge_brings_all_writes_of_a_node_that_lacks_a_large_write(self):
        writer, reader = self.diverged(DIVERGED_KEYS_MAX + 1)
        deliver(reader, *(write(writer, limit(number)) for number in range(1, 21)))
        reader.run(REORDER_S)
        reader.respond(WRITER, writer.store.current)
        assert find(reader.store.current.value, PATH) == 20
        assert reader.store.current.value["group"]["key0"] == 1
        assert len(reader.sources) == 1


class FormatTests(SynchronousTestCase):
    def test_round_trip(self) -> None:
        """Also for null, empty containers, and 0, 0.0 and false, which Python considers equal."""
        rng = Random(1)
        for _ in range(3000):
            old, new = random_value(rng, 3), random_value(rng, 3)
            before = canonical(old)
            assert canonical(apply_patch(old, json.loads(canonical(make_patch(old, new))))) == canonical(new)
            assert canonical(old) == before

    def test_wire_format(self) -> None:
        """Other releases must read it."""
        old: Value = {"gone": 1, "kept": 1, "list": [1, 2, 3, 4], "nested": {"a": 1, "b": 1}}
        new: Value = {"kept": 1, "list": [1, 9, 9, 4], "nested": {"a": 2, "b": 1}, "null": None, "object": {}}
        expected = {"gone": None, "list": [1, 2, [9, 9]], "nested": {"a": 2}, "null": [None], "object": [{}]}
        assert make_patch(old, new) == expected

    def test_mismatch_is_an_error(self) -> None:
        patches: list[Value] = [None, [], {"a": 1}, [0, 1, []], [1, 2]]
        for wrong in patches:
            with pytest.raises(RemoteProtocolError):
                apply_patch(7, wrong)


class DeliveryTests(SynchronousTestCase):
    def test_nested_key_with_author_and_message(self) -> None:
        """A long host name, a deep path and a typical message fit together."""
        writer, reader = pair()
        message = "INC-20417: halve the limit until the payment provider has recovered"
        deliver(reader, write(writer, limit(250), "maria.gonzalez@example.com", message))
        assert reader.store.current.message == message
        assert_in_sync_without_fetch(writer, reader)

    def test_null_and_list_element(self) -> None:
        """A plain merge patch could carry neither."""
        writer, reader = pair()
        deliver(reader, write(writer, limit(None)))
        deliver(reader, write(writer, with_key(limit(None), ("allowed", "250"), "other", in_lists=True)))
        assert_in_sync_without_fetch(writer, reader)

    def test_message_that_does_not_fit_is_fetched(self) -> None:
        """A patch without it would leave equal tags, and nothing would deliver the message."""
        writer, _ = pair()
        event = write(writer, limit(1), "a" * 64, "m" * MESSAGE_SIZE_MAX)
        assert isinstance(decode_event(event.payload), Announced)

    def test_old_nodes_see_an_announcement(self) -> None:
        """They read `tag` and `origin` of an event without `value`."""
        writer, _ = pair()
        fields = json.loads(write(writer, limit(1)).payload)
        assert "patch" in fields
        assert (fields["tag"], fields["origin"], "value" in fields) == (writer.store.current.tag, WRITER, False)

    def test_key_beside_a_rollout(self) -> None:
        """The change appears twice, in the value and in `$rollout.next`."""

        def rollout(number: int) -> Value:
            value = limit(number)
            return staged(value, Stage(("web-1",), with_key(value, ("release",), "v2")))  # type: ignore[arg-type]

        writer, reader = pair(State(FIRST.generation, rollout(0), WRITER, 5.0))
        deliver(reader, write(writer, rollout(1), "maria"))
        assert_in_sync_without_fetch(writer, reader)

    def test_coalesced_writes(self) -> None:
        """One patch covers all writes that the rate limit has held back."""
        writer, reader = pair()
        for number in range(1, 21):
            writer.write(limit(number))
            writer.turn()
        writer.run(1.0)
        payloads = [rumour.payload for _, rumour in writer.rumours if rumour.payload]
        assert len(payloads) < 10
        deliver(reader, *(UserEvent(EVENT_NAME, each, each, relay_wanted=True) for each in payloads))
        assert_in_sync_without_fetch(writer, reader)

    def test_concurrent_patches_merge(self) -> None:
        """Each applies to the common base, not to the receiver's current state."""
        one, other = pair()
        deliver(other, write(one, limit(1)))
        first, second = write(one, limit(2)), write(other, with_key(limit(1), ("mode",), "b"))
        deliver(one, second)
        deliver(other, first)
        assert one.store.current.value == with_key(limit(2), ("mode",), "b")
        assert_in_sync_without_fetch(one, other)

    def test_strict_cluster(self) -> None:
        """There is no causal context, so the tag names the base."""
        writer, reader = pair(State(Generation(EPOCH_SIZE), DOCUMENT))
        events = []
        for number in 1, 2:
            writer.store.merge(State(Generation(EPOCH_SIZE + number), limit(number), WRITER, 6.0), Source.VOTE)
            events.append(last_event(writer))
        deliver(reader, *reversed(events))
        assert_in_sync_without_fetch(writer, reader)

    def test_wrong_patch_costs_a_fetch(self) -> None:
        nested: Value = 1
        for _ in range(VALUE_DEPTH_MAX + 1):
            nested = [nested]
        wrong: list[dict[str, Value]] = [{"patch": {"x": 1}}, {"patch": []}, {"patch": nested}, {"author": 7}]
        for fields in wrong:
            writer, reader = pair()
            deliver(reader, edited(write(writer, limit(1)), **fields))
            reader.run(REORDER_S / 2)
            assert (reader.store.current, [name for _, name in reader.asked]) == (FIRST, [WRITER]), fields

    def test_patch_cannot_exceed_the_size_limit(self) -> None:
        base = State(Generation(1), {"a": "x" * (WHOLE_SIZE_MAX - 8)})
        result = State(Generation(2), with_key(base.whole, ("b",), 1))
        assert Patched(result.tag, State(Generation(2), None), {"b": 1}, None).applied_to(base) is None


class LargeDocumentTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.document: Value = {"a": "x" * BLOCK_SIZE, "limit": 0, "z": "y" * BLOCK_SIZE}
        self.first = State(FIRST.generation, self.document, WRITER, 5.0)
        self.writer, self.reader = pair(self.first)

    def write_limit(self, message: str = "") -> UserEvent:
        return write(self.writer, with_key(self.document, ("limit",), 250), "a" * 64, message)

    def test_a_receiver_gets_the_right_tag_without_hashing_the_document(self) -> None:
        event = self.write_limit()
        with patch.object(encoding, "resume", side_effect=AssertionError("hashed again")):
            deliver(self.reader, event)
            assert_in_sync_without_fetch(self.writer, self.reader)
            assert self.reader.store.current.value_tag == tag_of(canonical(self.writer.store.current.whole))

    def test_without_a_matching_checksum_the_tag_decides(self) -> None:
        deliver(self.reader, edited(self.write_limit(), sum="0" * 16))
        assert_in_sync_without_fetch(self.writer, self.reader)

    def test_a_wrong_patch_is_never_merged(self) -> None:
        deliver(self.reader, edited(self.write_limit(), patch={"limit": 251}))
        assert self.reader.store.current == self.first

    def test_a_wrong_tag_is_never_adopted(self) -> None:
        deliver(self.reader, edited(self.write_limit(), tag=f"{FIRST.generation + 1}-{'0' * 16}"))
        assert self.reader.store.current == self.first

    def test_the_checksum_never_takes_the_place_of_the_patch(self) -> None:
        room = OWN_EVENT_SIZE_MAX - len(self.write_limit("m").payload)
        self.writer, self.reader = pair(self.first)
        event = self.write_limit("m" * (room + 10))
        assert "sum" not in json.loads(event.payload)
        deliver(self.reader, event)
        assert_in_sync_without_fetch(self.writer, self.reader)


class MissingBaseTests(SynchronousTestCase):
    def test_reordered_burst_needs_no_fetch(self) -> None:
        """Kept patches apply when their base arrives."""
        writer, reader = pair()
        first, *rest = [write(writer, limit(number + 1)) for number in range(PATCHES_KEPT_MAX + 1)]
        reader.set_peers(member(WRITER), *members(100))
        deliver(reader, *reversed(rest))
        reader.run(REORDER_S * 0.9)
        deliver(reader, first)
        assert_in_sync_without_fetch(writer, reader)

    def test_small_cluster_fetches_a_missing_base_within_milliseconds(self) -> None:
        writer, reader = pair()
        write(writer, limit(1))  # lost
        deliver(reader, write(writer, limit(2)))
        reader.run(0.01)
        assert list(reader.under_way) == [WRITER]

    def test_write_that_is_overtaken_on_its_way_to_the_disk_needs_no_fetch(self) -> None:
        writer, reader = pair()
        deliver(reader, write(writer, limit(1)))
        base = writer.store.current
        draft = State(Generation(base.generation + 1), limit(2), WRITER, writer.now)
        committing = apply_write(base, draft, writer.store.writer)
        deliver(writer, write(reader, with_key(limit(1), ("other",), 1)))
        writer.store.merge(committing, Source.SET)
        deliver(reader, last_event(writer))
        assert_in_sync_without_fetch(writer, reader)

    def test_kept_patches_are_bounded(self) -> None:
        writer, reader = pair()
        first, *rest = [write(writer, limit(number + 1)) for number in range(PATCHES_KEPT_MAX + 2)]
        deliver(reader, *rest, first)
        reader.run(REORDER_S + WAIT_MAX_S)
        assert (reader.store.current.value, len(reader.asked)) == (limit(1), 1)

    def test_stream_of_patches_does_not_postpone_the_fetch(self) -> None:
        """Patches that arrive during the fetch apply on top of its result."""
        writer, reader = pair()
        write(writer, limit(1))  # lost
        fetched = writer.store.current
        for number in range(2, 7):
            deliver(reader, write(writer, limit(number)))
            reader.run(REORDER_S / 2)
        reader.respond(WRITER, fetched)
        assert reader.store.current.value == limit(6)

    def test_pushed_base_releases_a_patch(self) -> None:
        writer, reader = pair()
        write(writer, limit(1))
        base = writer.store.current
        deliver(reader, write(writer, limit(2)))
        reader.replicator.receive_sync_message(SyncMessage(WRITER, learning=False, state=base), reader.now)
        assert_in_sync_without_fetch(writer, reader)

    def test_slice_head_relays_every_patch(self) -> None:
        writer, _ = pair()
        _, second, third = [write(writer, limit(number)) for number in (1, 2, 3)]
        all_members = members(200)
        head, *rest = slices(all_members)[3]
        node = Node(head.name, initial=FIRST)
        node.set_peers(*[each for each in all_members if each != head])
        deliver(node, third, second)
        sent = [(rumour.raw, list(rumour.direct), rumour.is_gossiped) for _, rumour in node.rumours]
        assert sent == [(third.raw, rest, False), (second.raw, rest, False), (third.raw, [], True)]

    def test_relayed_patches_respect_the_rate_limit(self) -> None:
        """Copies beyond the burst leave later, in order."""
        writer, _ = pair()
        events = [write(writer, limit(number + 1)) for number in range(PATCHES_KEPT_MAX)]
        all_members = members(1600)
        head, *rest = slices(all_members)[3]
        node = Node(head.name, initial=FIRST)
        node.set_peers(*[each for each in all_members if each != head])
        deliver(node, *events)
        assert sum(len(rumour.direct) for _, rumour in node.rumours) == DIRECT_COPIES_BURST
        node.run(1.0)
        sent = [(rumour.raw, each) for _, rumour in node.rumours for each in rumour.direct]
        assert sent == [(event.raw, each) for event in events for each in rest]
