"""Malformed parts of a causal context raise the one error that callers handle."""

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import RemoteProtocolError
from onevalue.store.crdt import causal_parser


class MalformedPartTests(SynchronousTestCase):
    def test_wrong_types_are_rejected(self):
        for parse in (
            causal_parser.table_from_json,
            causal_parser.stamps_from_json,
            causal_parser.paths_from_json,
            causal_parser.timer_from_json,
        ):
            for malformed in (7, [7], [[7]]):
                with pytest.raises(RemoteProtocolError, match="malformed"):
                    parse(malformed)

    def test_too_many_stamps_are_rejected(self):
        part = {"times": [0] * (causal_parser.ENTRIES_MAX + 1), "names": [], "objects": []}
        with pytest.raises(RemoteProtocolError, match="more than"):
            causal_parser.table_from_json([part])
