"""A node serves standby streams without counting their programs, and only while it has room."""

import json
from urllib.parse import quote

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.protocol.fitness import STANDBY_HEADER
from tests.support.web.node import WebNode

PROGRAM = {"OneValue-Program": "shop", "OneValue-Cursor": "{}"}
STANDBY = {STANDBY_HEADER: "true", "OneValue-Cursor": "{}", "User-Agent": "onevalue"}


class StandbyTests(SynchronousTestCase):
    def setUp(self):
        self.node = WebNode()
        self.traffic = self.node.site.traffic

    def stream(self, headers):
        wire = self.node.start_request("GET", "/v1/watch", b"", headers)
        wire.status = int(wire.take_bytes().split()[1])
        return wire

    def test_a_program_takes_the_room_of_a_standby_but_not_the_reverse(self):
        self.traffic.watchers_max = 2
        first = self.stream(STANDBY)
        second = self.stream(STANDBY)
        assert self.stream(STANDBY).status == 503
        assert self.stream(PROGRAM).status == 200
        assert first.disconnecting
        assert not second.disconnecting
        assert self.stream(PROGRAM).status == 200
        assert self.traffic.watchers_refused == 0
        assert self.stream(PROGRAM).status == 503
        first.lose()
        second.lose()
        assert self.traffic.watchers == 2

    def test_a_standby_of_flags_needs_its_place(self):
        place = quote(json.dumps({"member": "n2", "replica_ids": [], "is_remote": False}))
        for text, status in ((place, b"200"), ("true", b"400"), ("%7B", b"400")):
            headers = {STANDBY_HEADER: text, "Content-Type": "application/json"}
            response = self.node.start_request("POST", "/v1/flags", b"{}", headers).take_bytes()
            assert response.split()[1] == status
            assert b"event: receipts" not in response
