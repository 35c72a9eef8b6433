"""Many providers or many flags do not stall the node."""

from onevalue.features.flagd_and_ofrep import warm_up
from onevalue.features.flagd_and_ofrep.flagd_sync import server as sync_server
from onevalue.features.flagd_and_ofrep.flagd_sync.protocol import WAIT_TIME_MAX_S
from onevalue.flags.export.exported_flag import ExportedFlag
from tests.support.flags.flagd_node import SyncTestCase


class LoadTests(SyncTestCase):
    def connect_slowly(self, count, cost_s):
        self.start()
        admitted = self.service.admitted

        def admit_slowly(method, selector):
            self.reactor.rightNow += cost_s
            admitted(method, selector)

        self.service.admitted = admit_slowly
        return [self.stream() for _ in range(count)]

    def test_connecting_providers_are_served_in_several_turns(self):
        clients = self.connect_slowly(10, 0.003)
        assert self.service.requests["SyncFlags"] == 2
        self.reactor.pump([0.001] * 10)
        assert all(client.documents() for client in clients)

    def test_a_provider_is_not_dropped_for_the_time_that_it_waited(self):
        clients = self.connect_slowly(10, WAIT_TIME_MAX_S / 2)
        self.reactor.pump([0.001] * 20)
        assert all(client.documents() for client in clients)

    def test_postponed_input_is_bounded(self):
        *_, last = self.connect_slowly(3, 0.003)
        for _ in range(sync_server.POSTPONED_SIZE_MAX // 16):
            last.h2.ping(bytes(8))
        last.send()
        assert self.service.requests["SyncFlags"] == 3

    def test_new_flags_are_serialized_before_the_first_provider_needs_them(self):
        self.start()
        [gate] = self.feature.copies
        gate.startService()
        self.addCleanup(gate.stopService)
        self.write({f"warm{number}": {"enabled": True, "enabled_for": {"percent": 10}} for number in range(20)})
        self.wait(warm_up.DELAY_S)
        self.patch(ExportedFlag, "_build_definition", lambda flag: self.fail(f"{flag.name} was not prepared"))
        [document] = self.stream().documents()
        assert len(document) == 20
