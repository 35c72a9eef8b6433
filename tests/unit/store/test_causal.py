"""Test the causal context: its JSON, its digest and its pruning."""

import json
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import RemoteProtocolError
from onevalue.document.values import canonical, parse_json
from onevalue.store.crdt.causal import CONFLICTS_MAX, STAMPS_MAX, WRITERS_MAX, CausalContext
from onevalue.store.crdt.causal_parser import context_from_json
from onevalue.store.crdt.stamps import Conflict, Stamp
from tests.support.strategies import LAW, texts

ANN = Stamp(1795448839.5, 44, "web-1~x7k2", "ann")
CONTEXT = CausalContext({"web-1~x7k2": 44}, stamps={("release",): ANN}, cluster=1795440000.2)

stamps = st.builds(Stamp, st.floats(0, 2.0**52), st.integers(0, 2**63 - 1), texts, texts)
paths = st.lists(texts, max_size=2).map(tuple)
contexts = st.builds(
    CausalContext,
    st.dictionaries(texts, st.integers(0, 2**63 - 1), max_size=3),
    st.integers(0, 9),
    st.dictionaries(paths, stamps, max_size=3),
    st.integers(0, 9),
    st.floats(0, 2.0**52),
    st.frozensets(
        st.builds(
            Conflict, paths, st.none() | st.sampled_from([b"", b"1", b'"x"']), stamps, st.sampled_from([0.0, 60.0])
        ),
        max_size=3,
    ),
)


class JsonTests(SynchronousTestCase):
    """What nodes send."""

    def test_it_is_short(self) -> None:
        """Leave out what is empty."""
        stamp = '[1795448839.5,44,"web-1~x7k2","ann",[["release"]]]'
        told = f'{{"cluster":1795440000.2,"parts":[{stamp}],"seen":{{"web-1~x7k2":44}}}}'
        assert canonical(CONTEXT.to_json()) == told.encode()

    @LAW
    @given(contexts)
    def test_round_trip(self, context: CausalContext) -> None:
        """Read what was written."""
        assert context_from_json(parse_json(canonical(context.to_json()))) == context

    def test_malformed_input_is_refused(self) -> None:
        """Raise the error of a peer that breaks the protocol."""
        parts = '{"parts": [%s]}'
        odd = [
            *("1", "null", '{"seen": 5}', '{"seen": {"a": -1}}', '{"seen": {"a": true}}', '{"cluster": "x"}'),
            *('{"forgotten": 1.5}', '{"lost": [1]}', '{"lost": [[["a"], 5, [1, 2, "w"]]]}', parts % "5"),
            *(parts % '[1, 2, "w", "a", [["a", "b", "c"]]]', parts % '[1, 2, 3, "a", [["a"]]]'),
            *(parts % '["x", 2, "w", [["a"]]]', parts % '[1, 2, "\\ud800", [["a"]]]'),
        ]
        for text in odd:
            with pytest.raises(RemoteProtocolError, match="causal context"):
                context_from_json(json.loads(text))

    def test_its_digest_leaves_out_the_authors(self) -> None:
        """An event may have no room for them."""
        unnamed = replace(CONTEXT, stamps={("release",): ANN._replace(author="")})
        assert unnamed.digest("44-x") == CONTEXT.digest("44-x") != CONTEXT.digest("45-x")
        assert CONTEXT.digest("44-x") != replace(CONTEXT, stamps_floor=1).digest("44-x")


class BoundTests(SynchronousTestCase):
    """What it forgets."""

    def test_the_oldest_entries_are_pruned_first(self) -> None:
        """What is forgotten counts as seen, and as old."""
        count = WRITERS_MAX + 3
        seen = {f"n{number}": number for number in range(1, count + 1)}
        known = {(f"p{number}",): Stamp(number, number, "n") for number in range(1, STAMPS_MAX + 3)}
        lost = frozenset(Conflict(("a",), b"1", Stamp(number, number, "n")) for number in range(CONFLICTS_MAX + 3))
        context = CausalContext(seen, stamps=known, conflicts=lost).bounded()
        assert (len(context.versions), context.versions_floor) == (WRITERS_MAX, 3)
        assert context.has_seen(Stamp(0.0, 3, "n3"))
        assert (len(context.stamps), context.stamps_floor, context.stamp(("p1",)).generation) == (STAMPS_MAX, 2, 2)
        assert (len(context.conflicts), min(each.stamp.generation for each in context.conflicts)) == (CONFLICTS_MAX, 3)
