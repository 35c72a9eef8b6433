"""`StateFollower`, whose reads are monotonic, and `JitteredBackoff`."""

import json
import random
from itertools import pairwise

import pytest
from hypothesis import example
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.streams.event_stream import StateFollower
from onevalue.client.streams.reconnection import PAUSE_MAX_S, RETRY_MAX_S, RETRY_MIN_S, JitteredBackoff
from onevalue.common.errors import RemoteProtocolError
from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.store.state import EPOCH_SIZE, State
from tests.support.seeds import given
from tests.support.strategies import PROPERTY, any_states


def event(state: State) -> bytes:
    return f"id: {state.tag}\ndata: {json.dumps({**state.to_json(), 'tag': state.tag})}\n\n".encode()


def state(generation: int, value: Value) -> State:
    return State(Generation(generation), value, "n1", 12.5)


class StateFollowerTests(SynchronousTestCase):
    def test_only_newer_states_are_returned(self) -> None:
        following = StateFollower()
        sent = [state(2, 1), state(1, 9), state(2, 1), state(2, 0), state(2, "text"), state(3, 0)]
        received = following.receive(b"".join(map(event, sent)))
        assert [(each.generation, each.value) for each in received] == [(2, 1), (2, "text"), (3, 0)]
        assert following.reading is received[-1]
        assert (received[0].tag, received[0].state.origin, received[0].state.time) == (sent[0].tag, "n1", 12.5)

    def test_the_next_stream_resumes_from_the_last_tag(self) -> None:
        following = StateFollower()
        assert "Last-Event-ID" not in following.requests()[0].headers
        following.receive(event(state(5, 1)) + b"data: {")
        assert following.requests()[0].headers["Last-Event-ID"] == state(5, 1).tag
        following.begin()
        assert following.receive(event(state(4, 1))) == []
        assert [each.generation for each in following.receive(event(state(6, 1)))] == [6]

    def test_other_events_and_heartbeats_are_ignored(self) -> None:
        assert StateFollower().receive(b": beat\n\nevent: other\ndata: nonsense\n\n") == []

    def test_the_retry_field_is_exposed(self) -> None:
        following = StateFollower()
        following.receive(b"retry: 1500\n")
        assert following.retry_s == 1.5

    def test_an_invalid_state_is_an_error(self) -> None:
        good: dict[str, object] = {"value": 1, "generation": 3, "origin": "n1", "time": 1.0, "tag": "3-x"}
        wrong: list[dict[str, object]] = [
            {"generation": "3"},
            {"generation": -1},
            {"generation": 2**63},
            {"generation": True},
            {"origin": 5},
        ]
        wrong += [{"time": "now"}, {"tag": ""}, {"tag": 7}, {"tag": "x" * 65}, {"tag": "\x1b"}, {"value": "\ud800"}]
        bodies = [json.dumps({**good, **each}) for each in wrong] + ["[]", "{}", "4", "x", '{"value": NaN}', "[" * 9999]
        for body in bodies:
            following = StateFollower()
            following.receive(event(state(2, 1)))
            with pytest.raises(RemoteProtocolError):
                following.receive(f"data: {body}\n\n".encode())
            assert following.reading is not None
            assert following.reading.generation == 2

    def test_the_initial_value_of_empty_voters_does_not_undo_a_kill(self) -> None:
        killed = state(5, {"checkout": False})
        initial = state(0, {"checkout": True}).in_next_strict_epoch()
        assert killed < initial
        following = StateFollower()
        received = following.receive(event(killed) + event(initial))
        assert [each.state for each in received] == [killed]
        assert "only its initial value" in following.trouble

    def test_the_first_write_of_empty_voters_is_returned(self) -> None:
        sent = [state(5, "old"), state(EPOCH_SIZE, "initial"), state(EPOCH_SIZE + 1, "new")]
        received = StateFollower().receive(b"".join(map(event, sent)))
        assert [each.value for each in received] == ["old", "new"]

    @pytest.mark.slow
    @PROPERTY
    @given(st.lists(any_states, min_size=1, max_size=10))
    @example([state(5, "written"), state(EPOCH_SIZE, "initial")])
    def test_reads_are_monotonic(self, sent: list[State]) -> None:
        following = StateFollower()
        received = [reading.state for each in sent for reading in following.receive(event(each))]
        assert all(one < other for one, other in pairwise(received))
        is_written = any(each.count for each in received)
        eligible = [each for each in sent if each.count or not is_written]  # no initial value replaces a written one
        assert received[-1] == max(eligible)


class JitteredBackoffTests(SynchronousTestCase):
    def test_delays_double_up_to_a_limit(self) -> None:
        backoff = JitteredBackoff(random.Random(1))
        longest = [min(RETRY_MIN_S * 2**number, PAUSE_MAX_S) for number in range(10)]
        for each in longest:
            assert each / 2 <= backoff.next_s() <= each
        backoff.reset()
        assert backoff.next_s() <= RETRY_MIN_S

    def test_a_node_may_request_a_longer_delay(self) -> None:
        backoff = JitteredBackoff(random.Random(1))
        assert (backoff.next_s(3.0), backoff.next_s(1e6)) == (3.0, RETRY_MAX_S)
