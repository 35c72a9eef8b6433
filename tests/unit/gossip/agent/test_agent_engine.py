"""How the agent engine connects to its agent, and follows its members and events."""

import shutil
import tempfile
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from zope.interface.verify import verifyObject

from onevalue import __version__
from onevalue.common.membership.interface import IMembership
from onevalue.common.membership.members import HTTP_TAG, VERSION_TAG, Status, UserEvent
from onevalue.common.security.secret_files import AuthFile, auth_file
from onevalue.gossip.agent import rpc
from onevalue.gossip.agent.advertised_tags import CONTESTED_MAX, TAG_TIMEOUT_S
from onevalue.gossip.agent.client import PAUSE_MAX_S
from onevalue.gossip.agent.engine import POLL_S, RENEW_S
from tests.support.gossip.fake_serf_agent import EngineTestCase, agent_member

OWN = {HTTP_TAG: "http:8080", VERSION_TAG: __version__}
"""The tags that the node gives its agent."""


class ConnectTests(EngineTestCase):
    def test_it_implements_the_membership_interface(self) -> None:
        assert verifyObject(IMembership, self.engine)

    def test_members_come_from_the_agent(self) -> None:
        self.start()
        assert self.statuses() == {"n1": Status.ALIVE, "n2": Status.ALIVE, "n3": Status.FAILED}
        assert [(m.address, m.port) for m in self.engine.members()] == [(f"10.0.0.{n}", 7946) for n in (1, 2, 3)]
        assert self.changes > 0

    def test_nothing_is_missed_between_the_list_and_the_stream(self) -> None:
        """The engine subscribes to events before it lists the members."""
        self.start()
        commands = self.agent.commands()
        assert commands[:5] == ["handshake", "stats", "stream", "members", "tags"]

    def test_the_agent_gets_our_tag_and_keeps_its_own(self) -> None:
        self.start()
        assert self.agent.bodies("tags") == [rpc.Tags(OWN)]
        assert self.engine.members()[0].tags == {"role": "web", **OWN}

    def test_the_http_tag_is_set_even_if_the_version_does_not_fit(self) -> None:
        self.agent.tags_max = 2
        self.start()
        assert self.engine.members()[0].tags == {"role": "web", "http": "http:8080"}
        assert self.engine.problem() is None
        self.wait(TAG_TIMEOUT_S + 2 * POLL_S)
        assert len(self.agent.bodies("tags")) == 2, "it is not asked again and again"

    def test_an_existing_tag_is_not_set_again(self) -> None:
        self.agent.members[0] = agent_member("n1", 1, **OWN)
        self.start()
        self.wait(30)
        assert self.agent.bodies("tags") == []

    def test_a_tag_that_another_client_removes_is_restored(self) -> None:
        """Set the tag again, or nobody could reach this node."""
        self.start()
        self.agent.members[0] = agent_member("n1", 1, role="web")
        self.agent.wire.record("stream", rpc.StreamRecord("member-update", (self.agent.members[0],)))
        self.wait(TAG_TIMEOUT_S + 2 * POLL_S)
        assert self.engine.members()[0].tags == {"role": "web", **OWN}

    def test_an_agent_that_refuses_the_tag_is_still_used(self) -> None:
        self.agent.errors["tags"] = "Encoded length of tags exceeds limit of 512 bytes"
        self.engine.startService()
        self.turn()
        assert "rejects the tag http (Encoded length" in str(self.engine.problem())
        assert self.engine.figures().agent_connected
        assert len(self.engine.members()) == 3
        assert len(self.lines("agent-away")) == 1
        self.wait(TAG_TIMEOUT_S)
        del self.agent.errors["tags"]
        self.wait(TAG_TIMEOUT_S + POLL_S)
        assert self.engine.problem() is None
        assert self.engine.members()[0].tags["http"] == "http:8080"

    def test_another_node_on_the_same_agent_is_reported(self) -> None:
        self.start()
        for _ in range(CONTESTED_MAX):
            assert self.engine.problem() is None
            self.agent.members[0] = agent_member("n1", 1, http="http:9999")
            self.agent.wire.record("stream", rpc.StreamRecord("member-update", (self.agent.members[0],)))
            self.wait(TAG_TIMEOUT_S + 2 * POLL_S)
        assert "Do two nodes share this agent?" in str(self.engine.problem())
        self.wait(90)
        assert self.engine.problem() is None

    def test_an_insecure_agent_is_reported(self) -> None:
        self.engine = self.make(is_insecure=True)
        assert self.engine.exposure() == []
        self.agent.stats["encrypted"] = "false"
        self.start()
        [sentence] = self.engine.exposure()
        assert "the gossip of the Serf agent at 10.0.0.1:7946 is not encrypted" in sentence
        self.agent.stats["encrypted"] = "true"
        self.wait(2 * POLL_S)
        assert self.engine.exposure() == []

    def test_an_unencrypted_agent_is_not_used_until_it_has_a_key(self) -> None:
        self.agent.stats["encrypted"] = "false"
        self.engine.startService()
        self.turn()
        assert "-encrypt" in str(self.engine.problem())
        assert "stream" not in self.agent.commands()
        assert list(self.statuses()) == ["n1"]
        self.agent.stats["encrypted"] = "true"
        self.wait(PAUSE_MAX_S)
        assert self.engine.problem() is None

    def test_an_agent_on_loopback_needs_no_key(self) -> None:
        self.agent.stats["encrypted"] = "false"
        self.agent.members[0] = replace(self.agent.members[0], addr=bytes([127, 0, 0, 1]))
        self.start()
        assert self.engine.problem() is None

    def test_the_auth_key_is_sent_to_the_agent(self) -> None:
        self.agent.auth_key = "secret"
        self.engine = self.make(auth_file=self.file("secret"))
        self.start()
        assert self.agent.commands()[:2] == ["handshake", "auth"]

    def file(self, key: str) -> AuthFile:
        if not hasattr(self, "directory"):
            self.directory = Path(tempfile.mkdtemp(prefix="onevalue-"))
            self.addCleanup(shutil.rmtree, self.directory)
        path = self.directory / "rpc.key"
        path.write_text(key)
        path.chmod(0o600)
        return auth_file("agent-auth-file", path)

    def test_a_wrong_key_is_reported_until_the_file_is_corrected(self) -> None:
        self.agent.auth_key = "secret"
        self.engine = self.make(auth_file=self.file("wrong"))
        self.engine.startService()
        self.turn()
        assert f"{rpc.ErrorText.INVALID_TOKEN}: put the agent's rpc_auth into" in str(self.engine.problem())
        self.file("\n")
        self.wait(PAUSE_MAX_S)
        assert "has no key in its first line" in str(self.engine.problem())
        self.file("secret")
        self.wait(PAUSE_MAX_S)
        assert self.engine.problem() is None

    def test_a_missing_key_is_reported(self) -> None:
        self.agent.auth_key = "secret"
        self.engine.startService()
        self.turn()
        assert f"{rpc.ErrorText.AUTHENTICATION_REQUIRED}: put the agent's rpc_auth into" in str(self.engine.problem())

    def test_the_agent_of_another_host_is_refused(self) -> None:
        self.agent.name = "n2"
        self.engine.startService()
        self.turn()
        assert "start this node with --name n2" in str(self.engine.problem())
        assert self.statuses() == {"n1": Status.ALIVE}
        assert self.agent.bodies("tags") == []
        assert self.engine.clocks() == (0, 0, 0)
        assert self.engine.last_contact_s() is None

    def test_the_node_is_the_only_member_until_the_agent_connects(self) -> None:
        self.agent.up = False
        self.engine.startService()
        self.turn()
        assert self.statuses() == {"n1": Status.ALIVE}
        self.agent.up = True
        self.wait(1)
        assert self.engine.members()[0].address == "10.0.0.1"

    def test_initial_sync_waits_for_the_member_list_of_the_agent(self) -> None:
        """Report the join addresses as tried only when the agent shows others: before that it may not have joined."""
        alone = [self.agent.members[0]]
        reports: list[bool] = []
        self.agent.members, others = alone, self.agent.members[1:]
        self.engine.observe_addresses_tried(reports.append)
        self.start()
        assert reports == []
        self.agent.members = [*alone, *others]
        self.agent.wire.record("stream", rpc.StreamRecord("member-join", tuple(others)))
        self.turn()
        assert reports == [False]
        self.engine.observe_addresses_tried(reports.append)
        assert reports == [False, False]


class ChangeTests(EngineTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.start()
        self.happened.clear()
        self.changes = 0

    def send_event(self, event: str, *members: rpc.RpcMember) -> None:
        self.agent.wire.record("stream", rpc.StreamRecord(event, members))
        self.turn()

    def test_each_event_type_is_handled(self) -> None:
        self.send_event("member-join", agent_member("n4", 4))
        self.send_event("member-failed", agent_member("n2", 2, "failed"))
        self.send_event("member-leave", agent_member("n4", 4, "left"))
        self.send_event("member-reap", agent_member("n3", 3, "left"))
        assert self.statuses() == {"n1": Status.ALIVE, "n2": Status.FAILED, "n4": Status.LEFT}
        assert [each.kind for each in self.happened] == ["joined", "failed", "left", "forgotten"]
        assert self.changes == 4

    def test_a_member_that_has_not_changed_is_the_same_object(self) -> None:
        """Return the same objects, so that observers find changes among thousands of members quickly."""
        before = self.engine.members()
        self.send_event("member-update", agent_member("n2", 2, http="http:8081"))
        after = self.engine.members()
        assert [old is new for old, new in zip(before, after, strict=True)] == [True, False, True]
        assert self.engine.members() is after

    def test_user_events_reach_observers(self) -> None:
        self.agent.wire.record("stream", rpc.StreamRecord(rpc.USER, ltime=9, name="deploy", payload=b"\0v1"))
        self.turn()
        assert self.events == [UserEvent("deploy", b"\0v1", b"", relay_wanted=False)]
        assert "user event deploy at 9" in self.lines("event")[0]

    def test_value_events_are_not_logged(self) -> None:
        self.agent.wire.record("stream", rpc.StreamRecord(rpc.USER, name="onevalue", payload=b"{}"))
        self.turn()
        assert len(self.events) == 1
        assert self.happened == []

    def test_remote_queries_get_responses(self) -> None:
        self.engine.serve_query("onevalue", lambda payload: b"<" + payload + b">")
        for number, name in enumerate(("other", "onevalue"), 41):
            self.agent.wire.record("stream", rpc.StreamRecord(rpc.QUERY, query_id=number, name=name, payload=b"?"))
        self.turn()
        assert self.agent.bodies("respond") == [rpc.Respond(42, b"<?>")]

    def test_a_late_response_is_harmless(self) -> None:
        self.engine.serve_query("onevalue", lambda payload: payload)
        self.agent.errors["respond"] = rpc.ErrorText.NO_SUCH_QUERY
        self.agent.wire.record("stream", rpc.StreamRecord(rpc.QUERY, query_id=1, name="onevalue"))
        self.turn()
        assert self.engine.problem() is None

    def test_polling_finds_changes_that_events_missed(self) -> None:
        self.agent.members.append(agent_member("n4", 4))
        self.wait(2 * POLL_S)
        assert "n4" in self.statuses()

    def test_a_change_that_leaves_the_counts_equal_is_detected_later(self) -> None:
        self.agent.members[1] = agent_member("n2", 9)
        self.wait(RENEW_S + 2 * POLL_S)
        assert self.engine.members()[1].address == "10.0.0.9"

    def test_clocks_come_from_the_agent_and_are_monotonic(self) -> None:
        assert self.engine.clocks() == (7, 5, 3)
        self.agent.stats["member_time"] = "2"
        self.wait(2 * POLL_S)
        assert self.engine.clocks() == (7, 5, 3)

    def test_last_contact_follows_the_agent(self) -> None:
        self.wait(4 * POLL_S)
        contact_s = self.engine.last_contact_s()
        assert contact_s is not None
        assert contact_s <= POLL_S
        self.agent.members[1] = agent_member("n2", 2, "failed")
        self.wait(20)
        contact_s = self.engine.last_contact_s()
        assert contact_s is not None
        assert contact_s > 15
        self.engine.exchanged("n2")
        assert self.engine.last_contact_s() == 0.0

    def test_statistics_and_status_come_from_the_agent(self) -> None:
        figures, status = self.engine.figures(), self.engine.status()
        assert (figures.health_score, figures.agent_connected) == (1, True)
        assert (status["engine"], status["agent"], status["connected"]) == ("agent", "127.0.0.1:7373", True)

    def test_an_observer_that_raises_does_not_affect_others(self) -> None:
        def fault(_: Sequence[UserEvent]) -> None:
            raise ZeroDivisionError

        self.engine.observe_events(fault)
        self.agent.wire.record("stream", rpc.StreamRecord(rpc.USER, name="deploy"))
        self.turn()
        assert len(self.events) == 1
        assert self.engine.problem() is None
        assert len(self.flushLoggedErrors(ZeroDivisionError)) == 1
