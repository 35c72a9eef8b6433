"""The HTTP service: how it listens, and how it stops in bounded time."""

import pytest
from twisted.internet.address import IPv4Address, IPv6Address, UNIXAddress
from twisted.internet.endpoints import TCP4ServerEndpoint
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IListeningPort
from twisted.internet.testing import MemoryReactorClock
from twisted.trial.unittest import SynchronousTestCase

from onevalue.web.service import STOP_GRACE_S, WebService, _url
from tests.support.store.journals import SlowJournal
from tests.support.web.node import WebNode, start_service


class TakenReactor(MemoryReactorClock):
    def listenTCP(self, port: int, factory: object, backlog: int = 50, interface: str = "") -> IListeningPort:  # noqa: ARG002  # as its interface says
        raise CannotListenError(interface, port, OSError("Address already in use"))


class ServiceTests(SynchronousTestCase):
    def make(self, journal: SlowJournal | None = None) -> tuple[WebService, WebNode]:
        node = WebNode(journal)
        return start_service(node), node

    def test_it_listens_once_and_responds(self) -> None:
        service, node = self.make()
        assert service.url == "http://127.0.0.1:8080/"
        assert node.get("/get").body == b"42"

    def test_a_port_has_a_url_for_browsers_of_this_host(self) -> None:
        for address, words in [
            (IPv4Address("TCP", "0.0.0.0", 80), "https://127.0.0.1:80/"),
            (IPv6Address("TCP", "::", 80), "https://[::1]:80/"),
            (UNIXAddress(b"/run/x"), "/run/x"),
        ]:
            assert _url(address, encrypted=True) == words
        assert self.make()[0].url == "http://127.0.0.1:8080/"

    def test_a_port_in_use_fails_at_startup(self) -> None:
        reactor = TakenReactor()
        service = WebService(reactor, TCP4ServerEndpoint(reactor, 8080), WebNode().context)
        with pytest.raises(CannotListenError):
            service.privilegedStartService()
        with pytest.raises(CannotListenError):
            service.startService()
        assert not service.running

    def test_it_stops_at_once_when_idle(self) -> None:
        service, node = self.make()
        wire = node.dial(b"GET /get HTTP/1.1\r\nHost: n1\r\n\r\n")
        stopped = service.stopService()
        node.clock.advance(0)
        self.successResultOf(stopped)
        assert wire.lost
        assert not node.clock.getDelayedCalls()

    def test_a_request_in_progress_may_finish(self) -> None:
        journal = SlowJournal()
        service, node = self.make(journal)
        wire = node.start_request("GET", "/set/7")
        stopped = service.stopService()
        assert node.connect() is None
        node.clock.advance(STOP_GRACE_S / 2)
        self.assertNoResult(stopped)
        journal.commits[0].callback(None)
        node.clock.advance(0)
        self.successResultOf(stopped)
        assert [r.body for r in wire.take_responses()] == [b"7"]
        assert not node.clock.getDelayedCalls()

    def test_a_request_that_is_complete_in_time_is_the_last_of_its_connection(self) -> None:
        for sent in [4, 25]:
            service, node = self.make()
            request = b"GET /get HTTP/1.1\r\nHost: n1\r\n\r\n"
            wire = node.dial(request[:sent])
            stopped = service.stopService()
            node.send(wire, request[sent:])
            [response] = wire.take_responses()
            assert (response.body, response.headers["connection"]) == (b"42", "close")
            self.successResultOf(stopped)

    def test_a_request_that_does_not_finish_is_aborted(self) -> None:
        service, node = self.make(SlowJournal())
        wires = [node.dial(b"GET /"), node.start_request("GET", "/set/7"), node.dial()]
        wires[2].reads = False
        stopped = service.stopService()
        node.clock.pump([STOP_GRACE_S, 0])
        self.successResultOf(stopped)
        assert all(wire.lost for wire in wires)
        assert not node.clock.getDelayedCalls()

    def test_stopping_is_idempotent(self) -> None:
        service, node = self.make(SlowJournal())
        node.start_request("GET", "/set/7")
        stops = [service.stopService(), service.stopService()]
        node.clock.pump([STOP_GRACE_S, 0])
        for stopped in [*stops, service.stopService()]:
            self.successResultOf(stopped)
        assert not node.clock.getDelayedCalls()

    def test_it_can_start_again(self) -> None:
        service, node = self.make()
        self.successResultOf(service.stopService())
        service.startService()
        assert node.get("/get").body == b"42"
