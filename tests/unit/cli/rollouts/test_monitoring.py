"""The command watches the programs of a simulated cluster, also if a node cannot send its streams."""

import pytest

from onevalue.cli.subcommand import Exit
from onevalue.common.errors import RemoteProtocolError
from onevalue.features.rollouts.fetching import StreamFetcher
from tests.support.cli.ramp_cluster import RampTestCase


@pytest.mark.slow
class MonitorTests(RampTestCase):
    def roll_out(self, first, every="5s"):
        stages = f"{self.cluster.hosts[first].name},100%"
        status, _, err = self.run_("rollout", ".shop.rps=2", "--stages", stages, "--every", every, *self.options)
        return status, err

    def setUp(self):
        super().setUp()
        self.options = ["--check", "true"]

    def block_calls_to(self, member):
        """Gossip still reaches the member, as when it requires a token in a cluster without a key."""
        fetch_one = StreamFetcher._fetch_one

        async def fetch_unless_blocked(fetcher, name, since):
            if name == self.cluster.hosts[member].name:
                raise RemoteProtocolError("the response has status 401")
            return await fetch_one(fetcher, name, since)

        self.patch(StreamFetcher, "_fetch_one", fetch_unless_blocked)

    def crash_on_the_change(self, program, member):
        if program.value["shop"]["rps"] == 2:
            self.cluster.exit(program)
            program = self.cluster.connect(member, address="")
        self.after(1, self.crash_on_the_change, program, member)

    def test_a_program_in_the_first_stage_replaces_a_check(self):
        self.options = []
        self.cluster.connect(1, address="")
        self.cluster.run_for(30)
        status, err = self.roll_out(first=2)
        assert status == Exit.USAGE
        assert f"--stages with {self.cluster.hosts[1].name}," in err
        assert self.roll_out(first=1)[0] == Exit.DONE

    def test_a_node_that_sends_no_streams_is_named_and_not_awaited(self):
        self.cluster.connect(2, address="")
        self.block_calls_to(2)
        status, err = self.roll_out(first=1)
        assert status == Exit.DONE
        assert f"Not judged: the programs of {self.cluster.hosts[2].name}," in err

    def test_such_a_node_stops_a_crash_loop_itself(self):
        self.crash_on_the_change(self.cluster.connect(2, address=""), 2)
        self.cluster.run_for(30)
        self.block_calls_to(2)
        status, err = self.roll_out(first=2, every="30s")
        assert status == Exit.ERROR
        assert "has restarted" in err
        assert {state.newest["shop"]["rps"] for state in self.states()} == {1}
