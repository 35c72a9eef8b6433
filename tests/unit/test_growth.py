"""No request's work grows faster than its document. A node has one thread, so a kill waits for that work."""

import json
import sys
from functools import cache

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.sharing import Incremental
from onevalue.flags import shapes
from tests.support.costs import work_by_function
from tests.support.features.growth import OTHERS, REQUESTS, SHAPES, Client
from tests.support.web.node import WebNode

ITEMS = 16
FACTOR = 10
GROWTH_MAX = 15
QUADRATIC_WORK_MIN = 10_000  # below this, a function may merely be one that smaller documents do not need
TURNS_MAX = 200

WITHOUT_ROW = {
    "POST /v1/hand-off": "it merges a state with the code of POST /notify",
    "POST /strict": "a strict cluster has a small document, and validates it with the same code",
    "POST /v1/watch": "it opens a stream, whose events are made once for all programs",
    "POST /v1/flags": "it opens a stream, whose events are made once for all programs",
    "POST /ofrep/v1/evaluate/flags/": "it is another spelling of a route",
    "POST /ofrep/v1/evaluate/flags/{key}": "it evaluates one flag",
    **dict.fromkeys(
        (
            "POST /peer/audit",
            "POST /peer/heartbeats",
            "POST /peer/programs",
            "POST /peer/streams",
            "POST /peer/token-users",
            "POST /peer/tokens",
            "POST /peer/usage",
            "POST /v1/applied",
            "POST /v1/event",
            "POST /v1/force-leave",
            "POST /v1/heartbeat",
            "POST /v1/keys/{action}",
            "POST /v1/query",
            "POST /v1/rollout/hosts",
            "POST /v1/tokens",
            "DELETE /v1/tokens/{token_name}",
            "POST /v1/usage",
        ),
        "it neither changes nor previews the document",
    ),
}
"""The routes that write or take a body, and why they need no row in REQUESTS."""


class GrowingNode:
    def __init__(self, shape, count):
        self.node = WebNode(options=["--ofrep"]).start_features()
        self.client = Client(self.send, SHAPES[shape](count))
        self.client.call("PUT /v1/value", OTHERS)

    def send(self, *arguments):
        wire = self.node.start_request(*arguments)
        for _ in range(TURNS_MAX):
            if responses := wire.take_responses():
                return responses[0]
            self.node.clock.advance(0.001)
            self.node.journal._reactor.advance(0.001)
        raise AssertionError("no response")


@cache
def caches():
    modules = [module for name, module in sys.modules.items() if name.startswith("onevalue.")]
    return {each for module in modules for each in vars(module).values() if isinstance(each, Incremental)}


def work_of(request, shape, count):
    for each in caches():  # they would derive their results from the documents of other tests
        each._recent = each._trials = ()
    client = GrowingNode(shape, count).client
    call = REQUESTS[request](client)
    return work_by_function(lambda: client.send(call))


def excessive_growth(request, shape):
    """Yield what grows too fast. In so small a document, a quadratic function is only a small part of the total."""
    small, large = (work_of(request, shape, count) for count in (ITEMS, FACTOR * ITEMS))
    if large.total() > GROWTH_MAX * small.total():
        yield f"{request}: from {small.total()} to {large.total()}"
    for function, work in large.items():
        if work > max(GROWTH_MAX * small[function], QUADRATIC_WORK_MIN):
            yield f"{request}, in {function}: from {small[function]} to {work}"


def growth_test(shape):
    def test(_self):
        excesses = [line for request in REQUESTS for line in excessive_growth(request, shape)]
        assert not excesses, "\n".join(excesses)

    return test


@pytest.mark.slow
class GrowthTests(SynchronousTestCase):
    """Has one test for each shape."""


for shape in SHAPES:
    setattr(GrowthTests, f"test_{shape.replace(' ', '_')}", growth_test(shape))


class RowTests(SynchronousTestCase):
    def test_each_route_that_writes_or_takes_a_body_has_a_row(self):
        node = GrowingNode("switches", 1).node
        routes = {line for line, route in node.router.routes.items() if route.is_write or not line.startswith("GET ")}
        calls = [prepare(GrowingNode("switches", 1).client) for prepare in REQUESTS.values()]
        measured = {call.route.replace("/set/1", "/set/{newVal}") for call in calls}
        assert routes - measured == WITHOUT_ROW.keys()

    def test_each_field_of_a_flag_is_in_some_shape(self):
        names = {text for name, text in vars(shapes).items() if name.isupper() and isinstance(text, str)}
        fields = {*names, *shapes.LABELS, *shapes.SWITCH_FIELDS} - {shapes.VARIANT_SUFFIX}
        documents = json.dumps([shape(ITEMS).group for shape in SHAPES.values()])
        assert {field for field in fields if f'"{field}":' not in documents} == set()
