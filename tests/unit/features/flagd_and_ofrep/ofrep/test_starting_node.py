"""A node that has restarted may have missed a kill switch, so `--ofrep` serves nothing that is on before its sync."""

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.types import Generation
from onevalue.features.flagd_and_ofrep.ofrep.routes import BULK_SYNC_WAIT_MAX_S, EVENTS
from onevalue.node.sync_gate import SYNC_WAIT_MAX_S
from onevalue.replication.settings import ReplicationSettings
from onevalue.replication.sync_messages import SyncMessage
from onevalue.store.state import State
from tests.support.fakes import make_member
from tests.support.flags.ofrep import FLAGS, ON, evaluate_flag
from tests.support.web.node import WebNode

STORED = State(
    Generation(1),
    {
        "checkout": True,
        "search": False,
        "limit": 5,
        "beta": {"enabled": True, "percent": 100},
        "shop": {"sale": True},
        "old": {"sale": False},
        "theme": {**ON, "variants": {"on": "dark", "off": "light"}},
    },
)
KILLED = State(Generation(2), {"checkout": False, "new": False})
USER = b'{"context": {"targetingKey": "ann"}}'


class StartingNodeTests(SynchronousTestCase):
    def start(self, join_timeout_s=60.0):
        self.node = node = WebNode(
            state=STORED, expects_others=True, options=["--ofrep"], join_timeout_s=join_timeout_s
        )
        self.exchange = Deferred()
        exchanges = [self.exchange]
        node.exchange_states = lambda *_: exchanges.pop() if exchanges else Deferred()
        node.context.broadcaster.startService()
        self.addCleanup(node.context.broadcaster.stopService)
        node.membership.set_members(make_member("n1"), make_member("n2", http="http:8080"))
        node.clock.advance(0)

    def ask(self, path=""):
        return self.node.start_request("POST", FLAGS + path, USER)

    def sync(self, message):
        self.exchange.callback(message)
        self.node.clock.pump([0, 0.1, 0])

    def test_a_flag_that_is_off_is_served_at_once(self):
        self.start()
        assert evaluate_flag(self.node, "search").json["value"] is False

    def test_a_setting_is_served_at_once(self):
        self.start()
        assert evaluate_flag(self.node, "limit").json["value"] == 5

    def test_a_killed_flag_is_off_instead_of_on_or_the_default(self):
        self.start()
        wire = self.ask("/checkout")
        self.sync(SyncMessage("n2", False, KILLED))
        [response] = wire.take_responses()
        assert response.json["value"] is False

    def test_a_flag_that_the_disk_lacks_is_off_instead_of_the_default(self):
        self.start()
        wire = self.ask("/new")
        self.sync(SyncMessage("n2", False, KILLED))
        [response] = wire.take_responses()
        assert response.json["value"] is False

    def test_a_sync_without_changes_ends_the_wait(self):
        self.start()
        wire = self.ask("/checkout")
        assert wire.take_responses() == []
        self.sync(SyncMessage("n2", False, STORED))
        [response] = wire.take_responses()
        assert response.json["value"] is True

    def test_a_state_that_the_member_has_only_named_is_awaited_too(self):
        self.start()
        wire = self.ask("/checkout")
        self.sync(SyncMessage("n2", False, None, named=KILLED.tag))
        assert not self.node.replicator.learning
        assert wire.take_responses() == []

    def test_a_node_that_boots_alone_serves_its_disk_without_an_error(self):
        join_timeout_s = ReplicationSettings().join_timeout_s
        self.start(join_timeout_s)
        wire = self.ask("/checkout")
        assert wire.take_responses() == []
        self.node.clock.pump([join_timeout_s, 0, 0.1])
        [response] = wire.take_responses()
        assert response.json["value"] is True

    def test_the_wait_is_bounded(self):
        self.start()
        wire = self.ask("/checkout")
        self.node.clock.advance(SYNC_WAIT_MAX_S)
        [response] = wire.take_responses()
        assert response.status == 503
        assert response.json["errorCode"] == "GENERAL"

    def test_a_request_for_all_flags_gets_the_kill(self):
        self.start()
        wire = self.ask()
        self.sync(SyncMessage("n2", False, KILLED))
        [response] = wire.take_responses()
        assert {flag["key"]: flag["value"] for flag in response.json["flags"]} == KILLED.value

    def test_in_a_long_sync_a_request_for_all_flags_gets_all_that_is_not_on(self):
        self.start()
        wire = self.ask()
        self.node.clock.pump([BULK_SYNC_WAIT_MAX_S, 0.1])
        [response] = wire.take_responses()
        values = {flag["key"]: flag["value"] for flag in response.json["flags"] if "value" in flag}
        assert values == {"search": False, "limit": 5, "beta.percent": 100, "old": {"sale": False}, "old.sale": False}

    def test_a_browser_fetches_again_after_a_sync_without_changes(self):
        self.start()
        stream = self.node.start_request("GET", EVENTS)
        self.node.clock.pump([0, 0.1])
        stream.clear()
        self.sync(SyncMessage("n2", False, STORED))
        assert b"refetchEvaluation" in stream.value()
