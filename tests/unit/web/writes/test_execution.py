"""PUT /v1/value with `ack`: the response waits until other nodes hold the write."""

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.membership.members import Status
from onevalue.common.types import Generation
from onevalue.replication.acknowledgements import CONFIRMATIONS_MAX
from onevalue.replication.sync_messages import SyncMessage, decode_sync_message, encode_sync_message
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.fakes import make_member
from tests.support.store.journals import MemoryJournal, SlowJournal
from tests.support.web.cases import Cluster
from tests.support.web.node import Response, WebNode, Wire


def only(wire: Wire) -> Response:
    [response] = wire.take_responses()
    return response


class AckTests(SynchronousTestCase):
    def test_ack_1_waits_only_for_this_node(self) -> None:
        for query in ("", "?ack=1", "?ack=1&timeout=3"):
            cluster = Cluster("n2")
            response = only(cluster.put(query))
            assert (response.status, "acks" in response.json) == (200, False)
            assert cluster.respond() == 0

    def test_a_numeric_ack_waits_for_that_many_nodes(self) -> None:
        cluster = Cluster("n2", "n3")
        wire = cluster.put("?ack=2")
        assert wire.take_responses() == []
        cluster.respond()
        response = only(wire)
        assert response.status == 200
        assert response.json["acks"]["needed"] == 2
        assert response.json["acks"]["held"] >= 2
        assert (response.json["value"], "superseded_by" in response.json) == (7, False)

    def test_all_counts_members_and_majority_counts_the_cluster_size(self) -> None:
        cluster = Cluster("n2", "n3")
        wire = cluster.put("?ack=all")
        cluster.respond()
        assert only(wire).json["acks"] == {"needed": 3, "held": 3}
        cluster = Cluster("n2", "n3", cluster_size=4)
        wire = cluster.put("?ack=majority")
        cluster.respond()
        assert only(wire).json["acks"]["needed"] == 3

    def test_without_a_cluster_size_majority_counts_the_known_nodes(self) -> None:
        cluster = Cluster("n2", "n3")
        alive = [make_member(name, http="http:1") for name in ("n1", "n2", "n3")]
        cluster.node.membership.set_members(*alive, make_member("n4", status=Status.FAILED, http="http:1"))
        wire = cluster.put("?ack=majority")
        cluster.respond()
        assert only(wire).json["acks"]["needed"] == 3

    def test_all_needs_at_least_a_majority(self) -> None:
        cluster = Cluster(cluster_size=3)
        wire = cluster.put("?ack=all&timeout=2")
        cluster.wait(2.1)
        response = only(wire)
        assert response.status == 504
        assert response.json["acks"] == {"needed": 2, "held": 1}

    def test_all_does_not_wait_for_a_minority_that_is_down(self) -> None:
        cluster = Cluster("n2", cluster_size=3)
        wire = cluster.put("?ack=all")
        cluster.respond()
        assert only(wire).json["acks"] == {"needed": 2, "held": 2}

    def test_too_few_acks_is_504_and_the_write_is_committed(self) -> None:
        cluster = Cluster("n2")
        wire = cluster.put("?ack=3&timeout=2")
        cluster.respond()
        cluster.wait(1.9)
        assert wire.take_responses() == []
        cluster.wait(0.2)
        response = only(wire)
        assert (response.status, response.json["acks"]) == (504, {"needed": 3, "held": 2})
        assert response.json["written"]["tag"] == cluster.node.store.current.tag
        assert cluster.node.store.current.value == 7

    def test_a_write_with_too_few_acks_can_be_read_by_its_id(self) -> None:
        cluster = Cluster("n2")
        wire = cluster.put("?ack=2&timeout=2")
        cluster.wait(2.1)
        response = only(wire)
        assert response.status == 504
        assert cluster.node.get(f"/v1/value?after_write={response.json['write_id']}").json["value"] == 7

    def test_a_superseding_state_is_reported(self) -> None:
        cluster = Cluster("n2")
        wire = cluster.put("?ack=2")
        cluster.respond(State(Generation(9), 90, "n2"))
        response = only(wire)
        assert (response.status, response.json["value"]) == (200, 7)
        assert (response.json["superseded_by"]["generation"], response.json["superseded_by"]["value"]) == (9, 90)

    def test_a_write_that_lost_is_409_with_the_winner(self) -> None:
        cluster = Cluster("n2")
        wire = cluster.put("?ack=2")
        cluster.node.store.merge(State(Generation(1), 8, "n2"), Source.EVENT)
        cluster.node.clock.advance(0)
        response = only(wire)
        assert (response.status, response.json["winner"]["value"], response.json["written"]["value"]) == (409, 8, 7)

    def test_an_undo_reports_a_malformed_parameter_before_a_failed_condition(self) -> None:
        node = Cluster("n2").node
        for query, status in (("timeout=1", 412), ("timeout=false", 400), ("message=a%0Ab", 400)):
            assert node.request("POST", f"/v1/undo?{query}", b"{}", {"If-Match": '"other"'}).status == status

    def test_an_invalid_ack_is_400_and_nothing_is_written(self) -> None:
        cluster = Cluster("n2")
        for query in ("ack=0", "ack=-1", "ack=two", "ack=", "ack=10001", "ack=2&ack=3", "ack=%D9%A2"):
            response = only(cluster.put(f"?{query}"))
            assert (response.status, response.json["detail"].startswith("ack ")) == (400, True), query
        for query in (
            "timeout=0",
            "timeout=-1",
            "timeout=26",
            "timeout=nan",
            "timeout=soon",
            "timeout=1e999",
            "timeout=1_0",
        ):
            response = only(cluster.put(f"?ack=2&{query}"))
            assert (response.status, response.json["detail"].startswith("timeout ")) == (400, True), query
        assert cluster.node.store.current.generation == 0

    def test_a_node_without_a_journal_does_not_count(self) -> None:
        cluster = Cluster("n2", "n3", journal=MemoryJournal())
        wire = cluster.put("?ack=2&timeout=1")
        cluster.respond()
        assert only(wire).json["acks"] == {"needed": 2, "held": 2}, "the two others"
        node = WebNode(MemoryJournal())
        body = encode_sync_message(SyncMessage("n2", learning=False, state=State(Generation(3), 30), confirm=True))
        assert not decode_sync_message(node.request("POST", "/notify", body).body).durable

    def test_a_node_without_a_journal_says_why_too_few_nodes_count(self) -> None:
        cluster = Cluster("n2", journal=MemoryJournal())
        wire = cluster.put("?ack=all&timeout=1")
        cluster.respond()
        cluster.wait(1.1)
        response = only(wire)
        assert response.status == 504
        assert "--no-journal" in response.json["detail"]

    def test_shutdown_reports_partial_acknowledgements(self) -> None:
        cluster = Cluster("n2")
        wire = cluster.put("?ack=2")
        cluster.node.replicator.cancel_confirmations()
        cluster.node.clock.advance(0)
        response = only(wire)
        assert (response.status, response.json["acks"]["held"], response.json["written"]["value"]) == (504, 1, 7)

    def test_too_many_pending_acknowledgements_refuse_the_write(self) -> None:
        cluster = Cluster("n2")
        for _ in range(CONFIRMATIONS_MAX):
            cluster.node.replicator.confirm(
                cluster.node.store.current, 9, by_all=False, until=2000.0, done=lambda _: None
            )
        response = only(cluster.put("?ack=2"))
        assert (response.status, response.headers["retry-after"]) == (503, "1")
        assert cluster.node.store.current.generation == 0
        assert only(cluster.put("")).status == 200


class ConfirmingTests(SynchronousTestCase):
    def test_confirm_responds_once_the_state_is_durable(self) -> None:
        journal = SlowJournal()
        node = WebNode(journal)
        pushed = State(Generation(3), 30, "n2")
        body = encode_sync_message(SyncMessage("n2", learning=False, state=pushed, confirm=True))
        wire = node.start_request("POST", "/notify", body)
        assert wire.take_responses() == []
        assert node.store.current == pushed
        node.store.merge(State(Generation(4), 40), Source.EVENT)
        journal.end_waits()
        response = decode_sync_message(only(wire).body)
        assert (response.durable, response.state) == (True, pushed)

    def test_confirm_reports_a_state_that_is_not_durable(self) -> None:
        journal = SlowJournal()
        node = WebNode(journal)
        body = encode_sync_message(SyncMessage("n2", learning=False, state=State(Generation(3), 30), confirm=True))
        wire = node.start_request("POST", "/notify", body)
        journal.end_waits("disk full")
        response = decode_sync_message(only(wire).body)
        assert (response.durable, response.generation) == (False, 3)

    def test_a_failing_disk_is_not_waited_for(self) -> None:
        journal = SlowJournal()
        node = WebNode(journal)
        far = SyncMessage("n2", learning=False, state=State(Generation(2**40), 30), confirm=True)
        assert not decode_sync_message(node.request("POST", "/notify", encode_sync_message(far)).body).durable
        journal.problem = "disk full"
        near = SyncMessage("n2", learning=False, state=State(Generation(3), 30), confirm=True)
        assert not decode_sync_message(node.request("POST", "/notify", encode_sync_message(near)).body).durable

    def test_a_write_without_ack_returns_immediately(self) -> None:
        node = WebNode(SlowJournal())
        response = node.request(
            "POST", "/notify", encode_sync_message(SyncMessage("n2", False, State(Generation(3), 30)))
        )
        assert not decode_sync_message(response.body).durable
