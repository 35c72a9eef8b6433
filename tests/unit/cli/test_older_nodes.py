"""Test the commands at nodes of earlier releases, which have no `GET /v1/fleet`."""

from typing import Any

from onevalue.client.failover import Lost
from onevalue.client.responses import Response
from onevalue.common.types import Generation
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.support.command_in_memory import CommandTestCase, answer
from tests.support.golden import check_wording


class OlderNodeTests(CommandTestCase):
    """A node that knows who is a member, and not what the others hold."""

    def setUp(self) -> None:
        super().setUp()
        self.node.membership.contact_s = 0.5

    def hosts(self, *statuses: str, **status: Any) -> None:
        """Let the node say this of the members n1, n2 and so on, and of itself. It runs beside a Serf agent."""
        members = [{"name": f"n{n}", "status": each, "tags": {"http": "1"}} for n, each in enumerate(statuses, 1)]
        members.append({"name": "serf", "status": "alive", "tags": {}})
        told = {"name": "n1", "ready": True, "state": {"value": 1}, **status}
        self.script["GET /v1/fleet"] = [answer(404, {"detail": "there is nothing at this path"})]
        self.script["GET /v1/status"] = [answer(200, told)] * 2
        self.script["GET /v1/members"] = [answer(200, {"members": members})]

    def test_failed_hosts_are_reported(self) -> None:
        """Hosts that have left do not count."""
        self.hosts("alive", "alive", "failed", "left")
        lines = dict(line.split(maxsplit=1) for line in self.run_("status")[1].splitlines())
        assert lines["health"] == "not healthy: n3 is down"
        assert lines["hosts"] == "2 up, 1 down; sync status unknown; n3 is down"

    def test_a_check_distinguishes_this_host_from_others(self) -> None:
        for statuses, own, ended in (
            (["alive", "alive"], {}, 0),
            (["alive", "failed"], {}, 6),
            (["alive", "failed"], {"journal": {"trouble": "full"}}, 1),
            (["alive"], {"value_file": {"trouble": "gone"}}, 1),
            (["alive"], {"ready": False}, 1),
        ):
            self.hosts(*statuses, **own)
            assert self.run_("status", "--check")[0] == ended

    def test_a_write_counts_hosts_only_if_it_is_alone(self) -> None:
        self.hosts("alive", "alive")
        assert self.at_terminal("set", "25") == (0, "25 (was 42)\n", "")
        self.hosts("alive", "failed")
        status, out, err = self.at_terminal("set", "26")
        assert (status, out) == (0, "26, on 1 of 2 hosts (was 25)\nn2 is down\n")
        assert "no other host is reachable" in err

    def test_a_concurrently_overwritten_write_is_reported(self) -> None:
        """The other one reaches this node a moment later."""
        self.hosts("alive", "alive")
        winner = State(Generation(5), "won", "n2")
        self.node.clock.callLater(0.05, lambda: self.node.store.merge(winner, Source.EVENT))
        status, out, err = self.at_terminal("set", "25")
        assert (status, out, "overwritten" in err) == (3, "", True)

    def test_an_invalid_response_is_an_error(self) -> None:
        self.hosts()
        self.script["GET /v1/members"] = [Response(200, None, b'{"members": [7]}')]
        status, out, err = self.run_("status")
        assert (status, out) == (1, "")
        check_wording(err)

    def test_a_ttl_is_refused_before_writing(self) -> None:
        """The node would ignore the parameter and keep the change."""
        self.hosts("alive")
        status, out, err = self.run_("set", "25", "--for", "2s")
        assert (status, out, "--for" in err, self.node.store.current.value) == (1, "", True, 42)

    def test_a_ttl_is_refused_after_failover_to_an_older_node(self) -> None:
        self.script["GET /v1/status"] = [answer(200, {"temporary": []}), answer(200, {})]
        self.script["PUT /v1/value"] = [answer(503, {"detail": "stopping"})]
        status, _, err = self.run_("set", "25", "--for", "2s", "--url", "new,old")
        assert (status, "http://old:8080" in err, self.node.store.current.value) == (1, True, 42)

    def test_a_ttl_fails_over_past_a_node_whose_release_is_unknown(self) -> None:
        """Nothing was written there, so the outcome is not in doubt."""
        self.script["GET /v1/status"] = [Lost("timeout"), answer(502, {})]
        assert self.run_("set", "25", "--for", "2s", "--url", "a,b,c")[0] == 0
        assert [url for url, request, _ in self.asked if request.method == "PUT"] == ["http://c:8080"]

    def test_a_ttl_without_a_valid_token_reports_the_token(self) -> None:
        self.script["GET /v1/status"] = [answer(401, {"detail": "no token"})]
        status, _, err = self.run_("set", "25", "--for", "2s")
        assert (status, "ONEVALUE_TOKEN" in err, self.node.store.current.value) == (1, True, 42)
