"""Test failover: which node is asked next, and that no write is made twice."""

import json
from collections.abc import Sequence

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.plans import Finished, Lost, NotSent, Outcome, Plan, Request
from onevalue.client.responses import Response
from onevalue.client.writes import failover
from onevalue.client.writes.failover import Write, proposed_state
from onevalue.common.errors import OutcomeOpenError, UnreachableError
from onevalue.common.types import Generation
from onevalue.document.values import Value
from onevalue.store.state import EPOCH_SIZE, State
from tests.support.golden import check_wording

URLS = ["http://a", "http://b", "http://c"]
GOOD = Response(200, '"1-x"', b'{"generation": 1}')
REFUSED, GONE = NotSent("refused"), Lost("reset")
TAG = State(Generation(4), 1).tag


def write(urls: Sequence[str], proposed: State | None = None, **options) -> Plan[Response]:
    return failover.write(urls, Write(Request("PUT", "/v1/value"), proposed, **options), 10.0)


def run_plan(plan: Plan[Response], outcomes: Sequence[Outcome]) -> tuple[list[str], Response]:
    asked = []
    wait = next(plan)
    try:
        for outcome in outcomes:
            [attempt] = wait.attempts
            asked.append(attempt.url)
            wait = plan.send(Finished(attempt, outcome))
    except StopIteration as end:
        return asked, end.value
    raise AssertionError(f"the plan goes on after {asked}")


def problem(status: int, **fields: object) -> Response:
    return Response(status, None, json.dumps({"status": status, "detail": f"is {status}", **fields}).encode())


def conflict(generation: int, value: Value) -> Response:
    state = State(Generation(generation), value)
    return problem(412, current={**state.to_json(), "tag": state.tag})


class WriteTests(SynchronousTestCase):
    def test_an_unapplied_write_fails_over(self) -> None:
        assert run_plan(write(URLS), [REFUSED, problem(503), GOOD]) == (URLS, GOOD)
        with pytest.raises(UnreachableError) as raised:
            run_plan(write(URLS), [REFUSED, problem(503), REFUSED])
        assert str(raised.value) == "http://a: refused; http://b: 503 is 503; http://c: refused"

    def test_a_repeated_write_warns_only_of_the_node_that_may_still_apply_it(self) -> None:
        warnings: list[str] = []
        swap = Write(Request("PUT", "/v1/value"), proposed_state(TAG, 2))
        run_plan(failover.write(URLS, swap, 10.0, warn=warnings.append), [problem(503), GONE, GOOD])
        [warning] = warnings
        assert warning.startswith("http://b ")

    def test_a_write_with_an_unknown_outcome_is_not_retried(self) -> None:
        outcomes: list[Outcome] = [GONE, problem(500), problem(502), problem(504)]
        for outcome in outcomes:
            with pytest.raises(OutcomeOpenError) as raised:
                run_plan(write(URLS), [REFUSED, outcome])
            check_wording(raised.value)
            assert "http://b" in str(raised.value)
        with pytest.raises(OutcomeOpenError, match="whether the event was sent: http://a: reset"):
            run_plan(write(URLS, fact="the event was sent"), [GONE])

    def test_a_rejection_is_final(self) -> None:
        for response in [problem(412), problem(409), problem(400), problem(504, written={}), problem(504, answers=1)]:
            assert run_plan(write(URLS), [response]) == (URLS[:1], response)


class ConditionalWriteTests(SynchronousTestCase):
    """`write` with a tag: it makes the same state on every node, so it may be repeated."""

    def test_only_a_specific_tag_determines_the_new_state(self) -> None:
        assert proposed_state(TAG, 7) == State(Generation(5), 7)
        assert [proposed_state(tag, 7) for tag in [None, "", "*", "4", "4-xyz", f'"{TAG}"']] == [None] * 6

    def test_it_is_repeated_elsewhere(self) -> None:
        assert run_plan(write(URLS, proposed_state(TAG, 7)), [GONE, GOOD]) == (URLS[:2], GOOD)

    def test_finding_its_own_state_is_success(self) -> None:
        asked, response = run_plan(write(URLS, proposed_state(TAG, 7)), [GONE, conflict(5, 7)])
        assert (asked, response.status, json.loads(response.body)["value"]) == (URLS[:2], 200, 7)
        assert response.etag == f'"{State(Generation(5), 7).tag}"'

    def test_finding_its_own_state_does_not_confirm_replication(self) -> None:
        plan = write(URLS, proposed_state(TAG, 7), confirmed=True)
        with pytest.raises(OutcomeOpenError, match=r"was written, but .*: reset; .*: 412") as raised:
            run_plan(plan, [GONE, conflict(5, 7)])
        assert raised.value.document["written"]["value"] == 7
        responses = [GOOD, problem(504, written={}), problem(409, written={}, winner={})]
        for response in responses:
            plan = write(URLS, proposed_state(TAG, 7), confirmed=True)
            assert run_plan(plan, [GONE, response]) == (URLS[:2], response)

    def test_in_a_strict_cluster_the_same_value_may_be_that_of_another_writer(self) -> None:
        """Of two writers of the same value, only one may be reported as the winner."""
        tag = State(Generation(EPOCH_SIZE + 4), 1).tag
        for confirmed in (False, True):
            plan = write(URLS[:2], proposed_state(tag, 7), confirmed=confirmed)
            with pytest.raises(OutcomeOpenError, match="unknown whether the value was written"):
                run_plan(plan, [GONE, conflict(EPOCH_SIZE + 5, 7)])

    def test_finding_another_state_leaves_the_outcome_unknown(self) -> None:
        """Raise OutcomeOpenError: the write may have been overtaken, or may still arrive."""
        for other in [conflict(5, 8), conflict(6, 7), conflict(3, 1), problem(412), problem(403)]:
            with pytest.raises(OutcomeOpenError):
                run_plan(write(URLS[:2], proposed_state(TAG, 7)), [GONE, other])

    def test_the_first_response_is_returned_as_is(self) -> None:
        response = conflict(5, 7)
        assert run_plan(write(URLS, proposed_state(TAG, 7)), [REFUSED, response]) == (URLS[:2], response)
