"""The joiner dials join addresses, and logs when one starts or stops responding."""

from random import Random

from twisted.internet.task import Clock
from twisted.logger import Logger, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.monitoring.logs import LimitedLog
from onevalue.common.types import Address
from onevalue.gossip.joining import Joiner
from onevalue.gossip.serf.join_addresses import Dialler
from onevalue.gossip.settings import SerfSettings

OWN: Address = ("10.0.0.1", 7946)
RETRY_MAX_S = SerfSettings().join_retry_max_s


class JoinerLinesTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.lines: list[str] = []
        self.begun: list[Address] = []
        self.names: list[str] = []
        self.is_name_disputed = False
        log = Logger("test", observer=lambda event: self.lines.append(formatEvent(event)))
        self.log = LimitedLog(log, self.clock.seconds)

    def begin(self, address: Address, name: str) -> int:
        self.begun.append(address)
        self.names.append(name)
        return len(self.begun)

    def make(self, *targets: str) -> Joiner:
        return Joiner(
            reactor=self.clock,  # numeric hosts need no more of it
            dialler=Dialler(targets, SerfSettings(), [OWN], rng=Random(1)),
            lines=self.log,
            begin=self.begin,
            changed=lambda: None,
            is_name_disputed=lambda: self.is_name_disputed,
        )

    def attempt(self, joiner: Joiner, error: str | None) -> None:
        self.clock.advance(RETRY_MAX_S)
        joiner.dial()
        joiner.ended(len(self.begun), error)

    def test_an_unresponsive_address_is_logged_once_with_the_reason(self) -> None:
        joiner = self.make("10.0.0.2")
        for _ in range(3):
            self.attempt(joiner, "connection refused")
        assert self.begun == [("10.0.0.2", 7946)] * 3
        assert self.lines == ["nobody to join at 10.0.0.2 yet, will keep trying: connection refused"]

    def test_a_response_and_a_later_timeout_are_each_logged_once(self) -> None:
        joiner = self.make("10.0.0.2")
        for error in ["refused", None, None, "refused", "refused", None]:
            self.attempt(joiner, error)
        assert [line.split()[0] for line in self.lines] == ["nobody", "joined", "nobody", "joined"]

    def test_a_silent_port_may_be_the_http_port(self) -> None:
        self.attempt(self.make("10.0.0.2:8080"), "timed out")
        assert "gossip port (7946 by default)" in self.lines[0]

    def test_a_node_whose_name_is_taken_does_not_claim_to_have_joined(self) -> None:
        self.is_name_disputed = True
        self.attempt(self.make("10.0.0.2"), None)
        [line] = self.lines
        assert "joined" not in line
        assert "--name" in line

    def test_a_peer_is_dialled_by_its_name(self) -> None:
        for text, name, address in [
            ("n2/10.0.0.2:7000", "n2", ("10.0.0.2", 7000)),
            ("a/b:c/[::1]:7946", "a/b:c", ("::1", 7946)),
            ("10.0.0.2", "", ("10.0.0.2", 7946)),
        ]:
            self.attempt(self.make(text), None)
            assert (self.names[-1], self.begun[-1]) == (name, address)

    def test_an_address_that_responds_is_logged(self) -> None:
        joiner, joined = self.make("10.0.0.2"), list[Address]()
        joiner.has_joined = joined.append
        self.attempt(joiner, "refused")
        assert joined == []
        self.attempt(joiner, None)
        assert joined == [("10.0.0.2", 7946)]

    def test_own_addresses_are_not_logged(self) -> None:
        self.make(OWN[0]).dial()
        assert (self.begun, self.lines) == ([], [])

    def test_a_requested_join_returns_the_number_of_responders(self) -> None:
        joiner = self.make()
        counted = joiner.join(["10.0.0.2", "10.0.0.3", "no address:at:all"])
        joiner.ended(1, "refused")
        joiner.ended(2, None)
        assert self.successResultOf(counted) == 1
        assert self.lines == []
