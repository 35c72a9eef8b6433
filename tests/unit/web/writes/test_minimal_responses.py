"""With `Prefer: return=minimal`, the response to a write has everything but the document."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.store.state import State
from tests.support.web.cases import Cluster
from tests.support.web.node import WebNode

MINIMAL = {"Prefer": "return=minimal"}
DOCUMENT = b'{"shop": {"nav": true}}'


class MinimalResponseTests(SynchronousTestCase):
    def test_only_the_value_is_omitted(self) -> None:
        path = "/v1/value?author=ann&message=why"
        full = WebNode().request("PUT", path, DOCUMENT).json
        minimal = WebNode().request("PUT", path, DOCUMENT, MINIMAL).json
        del full["value"]
        assert minimal == full

    def test_the_response_says_whether_the_preference_was_applied(self) -> None:
        node = WebNode()
        assert node.put(b"1", Prefer="return=minimal").headers["preference-applied"] == "return=minimal"
        assert "preference-applied" not in node.put(b"2").headers

    def test_the_preference_may_be_one_of_several(self) -> None:
        for header in ("wait=5, return=minimal", 'RETURN = "minimal"; x=1', ",return=minimal,return=representation"):
            assert "value" not in WebNode().put(b"1", Prefer=header).json, header

    def test_other_preferences_are_ignored(self) -> None:
        for header in ("return=representation, return=minimal", 'x="a, return=minimal, b"', "return", '"', "\xff"):
            assert WebNode().put(b"1", Prefer=header).json["value"] == 1, header

    def test_a_failed_condition_still_has_the_current_state(self) -> None:
        """After a failover, a client recognizes its own write by that state."""
        response = WebNode().put(b"1", If_Match='"9-0123456789abcdef"', **MINIMAL)
        assert response.status == 412
        assert "value" in response.json["current"]

    def test_acknowledgements_and_a_superseding_state_are_still_reported(self) -> None:
        cluster = Cluster("n2")
        wire = cluster.node.start_request("PUT", "/v1/value?ack=2", b"7", MINIMAL)
        cluster.respond(State(Generation(9), 90, "n2"))
        [response] = wire.take_responses()
        assert "value" not in response.json
        assert response.json["acks"] == {"needed": 2, "held": 2}
        assert response.json["superseded_by"]["value"] == 90
