"""Test the certificates of members over real TLS connections on loopback."""

import shutil
import socket
import tempfile
from pathlib import Path
from typing import Any

import pytest
from twisted.internet import reactor as _reactor
from twisted.internet.endpoints import serverFromString
from twisted.internet.protocol import Factory, Protocol
from twisted.trial.unittest import SkipTest, SynchronousTestCase, TestCase
from twisted.web.resource import Resource
from twisted.web.server import Request, Site

from onevalue.common.errors import ConfigError, RemoteProtocolError, UndecipherableError
from onevalue.common.security.pem_files import PEM_SIZE_MAX
from onevalue.common.types import Generation
from onevalue.gossip.wire.encryption import Envelope
from onevalue.node.options.http_endpoint import endpoint_of
from onevalue.replication.anti_entropy.http_exchange import exchange_states
from onevalue.replication.http_transport import quiet_client
from onevalue.replication.peers import Contact
from onevalue.replication.sync_messages import Exchange, SyncMessage, encode_sync_message
from onevalue.replication.trust.certificates import Authorities, CaFile, read_authorities
from onevalue.replication.trust.signing import Signer
from onevalue.store.state import State
from onevalue.store.store import Source
from tests.lab.certificates import Authority, Pair
from tests.support.golden import check_wording

reactor: Any = _reactor
OURS = SyncMessage("me", learning=False, state=State(Generation(3), 7))
THEIRS = SyncMessage("it", learning=False, state=State(Generation(4), 8))
HOST = "127.0.0.1"


class Member(Resource):
    isLeaf = True
    asked = 0

    def render(self, _: Request) -> bytes:
        self.asked += 1
        return encode_sync_message(THEIRS)


class Plain(Protocol):
    def dataReceived(self, _: bytes) -> None:
        assert self.transport is not None
        self.transport.write(b"HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n")
        self.transport.loseConnection()


class ExchangeTests(TestCase):
    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="onevalue-"))
        self.addCleanup(shutil.rmtree, self.directory)
        self.ours = Authority.new(self.directory, "ours")
        self.untrusted = Authority.new(self.directory, "untrusted")
        self.trusted: Authority | None = self.ours
        self.member = Member()

    async def exchange(self, pair: Pair, host: str = HOST) -> SyncMessage | None:
        return await self.exchange_with(pair.endpoint(host, 0), host)

    async def exchange_with(self, description: str, host: str = HOST) -> SyncMessage | None:
        port: Any = await endpoint_of(reactor, description).listen(Site(self.member))
        self.addCleanup(port.stopListening)
        return await self.exchange_at(host, port.getHost().port)

    async def exchange_at(self, host: str, port: int) -> SyncMessage | None:
        contact = Contact("it", host, port, "https", original=False)
        client = quiet_client(
            reactor, 30.0, None if self.trusted is None else Authorities(CaFile.read(self.trusted.file))
        )
        asked = exchange_states(client, Signer(Envelope(), bytes), Exchange(contact, Source.ANTI_ENTROPY), OURS)
        return await asked.addTimeout(30, reactor)

    async def assert_refused(self, pair: Pair, *words: str) -> None:
        with pytest.raises(UndecipherableError) as caught:
            await self.exchange(pair)
        for word in (f"the certificate of {HOST} is refused", *words):
            assert word in str(caught.value)
        assert self.member.asked == 0

    async def test_a_certificate_of_our_ca_for_the_address_is_accepted(self) -> None:
        for pair in (self.ours.pair("a", HOST), self.ours.pair("b", "n1.example", "192.0.2.1", HOST)):
            assert await self.exchange(pair) == THEIRS

    async def test_an_intermediate_ca_is_accepted(self) -> None:
        issuing = Authority(self.directory, "issuing", above=Authority(self.directory, "middle", above=self.ours))
        pair = issuing.pair("a", HOST)
        both = self.directory / "both.pem"
        both.write_bytes(pair.certificate.read_bytes() + pair.key.read_bytes())
        chain = self.directory / "chain.pem"
        chain.write_bytes(issuing.chain)
        single = self.directory / "single.pem"
        single.write_bytes(pair.certificate.read_bytes().removesuffix(issuing.chain))
        for description in (
            pair.endpoint(HOST, 0),
            f"ssl:0:interface={HOST}:privateKey={both}",
            f"ssl:0:{pair.key}:{pair.certificate}:interface={HOST}",
            f"ssl:0:interface={HOST}:privateKey={pair.key}:certKey={single}:extraCertChain={chain}",
        ):
            assert await self.exchange_with(description) == THEIRS, description
        self.trusted = issuing
        assert await self.exchange(pair) == THEIRS

    async def test_an_ipv6_address_is_verified(self) -> None:
        try:
            socket.create_server(("::1", 0), family=socket.AF_INET6).close()
        except OSError as error:
            raise SkipTest(f"this machine has no IPv6 loopback: {error}") from None
        assert await self.exchange(self.ours.pair("a", "0:0:0:0:0:0:0:1"), "::1") == THEIRS

    async def test_another_ca_is_refused(self) -> None:
        await self.assert_refused(self.untrusted.pair("a", HOST), "--ca-file")
        self.trusted = None
        await self.assert_refused(self.ours.pair("b", HOST), "--ca-file")

    async def test_a_certificate_for_another_address_is_refused(self) -> None:
        """Refuse a name that looks like the address, and a certificate without names."""
        for number, names in enumerate([("127.0.0.2",), ("localhost",), (f"{HOST}.example",), ()]):
            await self.assert_refused(self.ours.pair(f"p{number}", *names), "for this address", "alternative name")

    async def test_an_expired_certificate_is_refused(self) -> None:
        await self.assert_refused(self.ours.pair("a", HOST, days=-1), "expired")

    async def test_a_plaintext_peer_is_refused(self) -> None:
        port = await serverFromString(reactor, f"tcp:0:interface={HOST}").listen(Factory.forProtocol(Plain))
        self.addCleanup(port.stopListening)
        with pytest.raises(RemoteProtocolError, match="no TLS connection"):
            await self.exchange_at(HOST, port.getHost().port)


class FileTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="onevalue-"))
        self.addCleanup(shutil.rmtree, self.directory)
        self.path = self.directory / "ca.pem"

    def test_every_certificate_in_a_file_is_trusted(self) -> None:
        one, other = (Authority.new(self.directory, name).file.read_text() for name in ("a", "b"))
        self.path.write_text(f"our old one\n{one}\nour new one\n{other}")
        assert len(read_authorities(self.path)) == 2

    def test_an_invalid_ca_file_is_refused(self) -> None:
        pair = Authority.new(self.directory).pair("a", HOST)
        broken = pair.certificate.read_text().replace("\n", "\nAAAA", 2)
        for content in ("", pair.key.read_text(), broken, "#" * (PEM_SIZE_MAX + 1), None):
            self.path.unlink(missing_ok=True)
            if content is not None:
                self.path.write_text(content)
            with pytest.raises(ConfigError) as caught:
                read_authorities(self.path)
            assert str(caught.value).startswith(f"--ca-file: {self.path} ")
            check_wording(caught.value, self.path)
