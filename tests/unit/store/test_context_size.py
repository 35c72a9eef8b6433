"""Whatever state a node can hold, every node can receive: the causal context is bounded in bytes."""

from dataclasses import replace

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import TooLargeError
from onevalue.common.types import Generation
from onevalue.document.values import VALUE_SIZE_MAX
from onevalue.replication.sync_messages import SyncMessage, decode_sync_message, encode_response
from onevalue.store.crdt.causal import STAMPS_MAX, WRITERS_MAX, CausalContext
from onevalue.store.crdt.causal_parser import context_from_json
from onevalue.store.crdt.local_writes import Intent, apply_write
from onevalue.store.crdt.merging import merge
from onevalue.store.crdt.stamps import Conflict, Stamp, Temporary
from onevalue.store.crdt.two_level_ttls import TEMPORARY_MAX
from onevalue.store.state import State, context_of, with_context
from tests.support.web_node import WebNode

EMPTY = with_context(State(Generation(0), {}))


def write(base, value, host="n1", for_s=0.0):
    """Return the state after a write at `host`."""
    return apply_write(
        base, State(Generation(base.generation + 1), value, host, 1000.0, "ann"), host, Intent(for_s=for_s)
    )


def received(state):
    """Return the state as another node decodes it from a sync message."""
    message = encode_response(SyncMessage("n1", learning=False, state=state), changed=False, refused=None)
    return decode_sync_message(message).state


def long_names(count, size, prefix=""):
    """Return distinct key names of about `size` characters."""
    return [f"{prefix}{number}".ljust(size, "x") for number in range(count)]


class ContextSizeTests(SynchronousTestCase):
    """Each component of the context can be the one that is too large."""

    def assert_replicates(self, context):
        """Check that a value of the maximum size is received with this context intact."""
        state = State(Generation(10**6), "x" * (VALUE_SIZE_MAX - 2), context=context.bounded())
        assert received(state).digest == state.digest

    def test_tombstones_of_long_keys(self):
        state = EMPTY
        for batch in range(26):
            state = write(state, {"revoked": dict.fromkeys(long_names(20, 700, f"{batch}-"), True)})
        self.assert_replicates(state.context)
        assert all(("revoked", name) in state.context.stamps for name in state.value["revoked"]), (
            "the newest stamps stay"
        )

    def test_names_that_json_escapes(self):
        stamps = {("\x01" * 100 + name,): Stamp(1.0, 1, "n1") for name in long_names(STAMPS_MAX, 4)}
        self.assert_replicates(CausalContext(stamps=stamps))

    def test_long_host_names_and_authors(self):
        writers = long_names(WRITERS_MAX, 250)
        stamps = {(f"k{at}",): Stamp(float(at), at, writer, "\x01" * 64) for at, writer in enumerate(writers, 1)}
        self.assert_replicates(
            CausalContext({stamp.writer: stamp.generation for stamp in stamps.values()}, stamps=stamps)
        )

    def test_conflicts_and_ttls_of_long_keys(self):
        names = long_names(20, 20_000)
        self.assert_replicates(
            CausalContext(conflicts=frozenset(Conflict((name,), b"1", Stamp(1.0, 1, "n1")) for name in names))
        )
        ttls = frozenset(Temporary((name,), b"1", 5.0, 1.0, 1, "n1") for name in names)
        self.assert_replicates(CausalContext(temporary=ttls))

    def test_pruning_does_not_depend_on_authors(self):
        """An event may lack the author, and all nodes must still compute the same digest."""
        stamps = {(name,): Stamp(float(at), at, "n1", "a" * 64) for at, name in enumerate(long_names(STAMPS_MAX, 300))}
        anonymous = {path: stamp._replace(author="") for path, stamp in stamps.items()}
        assert CausalContext(stamps=stamps).bounded().digest("1-x") == CausalContext(stamps=anonymous).bounded().digest(
            "1-x"
        )

    def test_an_oversized_context_of_an_earlier_release_is_pruned_when_read(self):
        """So a cluster that is stuck recovers on upgrade."""
        stamps = {(name,): Stamp(float(at), at, "n1") for at, name in enumerate(long_names(STAMPS_MAX, 700))}
        stored = CausalContext({"n1": STAMPS_MAX}, stamps=stamps).to_json()
        state = State(Generation(STAMPS_MAX), 1, context=context_from_json(stored))
        assert received(state).digest == state.digest

    def test_ttls_of_both_sides_of_a_partition_are_all_received(self):
        """Together they may exceed the limit for writes."""
        sides = [write(EMPTY, dict.fromkeys(long_names(TEMPORARY_MAX, 4, host), 1), host, 60.0) for host in "ab"]
        assert len(context_of(received(merge(*sides))).temporary) == 2 * TEMPORARY_MAX

    def test_a_ttl_that_would_be_pruned_is_refused(self):
        node = WebNode(state=replace(EMPTY, context=None), serves=False)
        node.context.writer.merges_by_key = lambda: False
        self.successResultOf(node.context.writer.write({"a" * 700: 1}, for_s=60.0))
        for size in (40_000, 100_000):
            refused = node.context.writer.write({"b" * size: 1}, for_s=60.0, force=True)
            with pytest.raises(TooLargeError):
                self.failureResultOf(refused).raiseException()
        assert node.store.current.generation == 1
