"""Reloading and monitoring a certificate, with real files and TLS connections."""

import errno
import os
import shutil
import ssl
import tempfile
import time
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

import pytest
from cryptography.hazmat.primitives import serialization
from twisted.internet import reactor
from twisted.internet.protocol import Factory
from twisted.internet.task import Clock
from twisted.internet.threads import deferToThread
from twisted.protocols.wire import Echo
from twisted.trial.unittest import TestCase

from onevalue.client.blocking.connecting import connect
from onevalue.client.blocking.transports import Deadline, TlsTransport
from onevalue.common.security.expiry import DAY_S
from onevalue.common.security.self_signed import new_certificate
from onevalue.node.options.http_endpoint import endpoint_of
from onevalue.node.tls.certificate_reloader import SLOW_CLOCK_MAX_S, CertificateReloader
from onevalue.replication.trust.certificates import Authorities, CaFile
from tests.lab.certificates import Authority, Pair, old_root
from tests.lab.secured_processes import new_key
from tests.support.node.setup import parse
from tests.support.node.whole_node import WholeNodeTestCase, build_node
from tests.support.waiting import eventually
from tools.loopback import reserve_port

HOST = "127.0.0.1"


class CertificateMonitorTests(TestCase):
    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="onevalue-"))
        self.addCleanup(shutil.rmtree, self.directory)
        self.authority = Authority.new(self.directory)
        self.namesake = Authority.new(self.directory / "other")
        self.files = Pair(self.directory / "served.crt", self.directory / "served.key")
        self.clock = Clock()
        self.clock.callFromThread = reactor.callFromThread
        self.now = time.time()

    def install(self, pair: Pair) -> None:
        pair.certificate.replace(self.files.certificate)
        pair.key.replace(self.files.key)

    def self_signed(self) -> Pair:
        pair = Pair(self.directory / "self.crt", self.directory / "self.key")
        certificate, key = new_certificate([])
        pair.certificate.write_text(certificate)
        pair.key.write_text(key)
        return pair

    async def start(self, pair: Pair | None = None, *, knows_ca: bool = True, ca_file: Path | None = None) -> None:
        self.install(pair or self.authority.pair("old", HOST))
        certificates = {}
        port = await endpoint_of(reactor, self.files.endpoint(HOST, 0), certificates).listen(Factory.forProtocol(Echo))
        self.addCleanup(port.stopListening)

        async def is_idle() -> bool:
            return not port.factory.protocols

        self.connections_closed = lambda: eventually(is_idle, 30, "all connections are closed")
        self.addCleanup(self.connections_closed)
        self.url = f"https://{HOST}:{port.getHost().port}"
        [self.served] = certificates.values()
        self.old = self.served.pair.chain
        self.authorities = Authorities(CaFile.read(ca_file or self.authority.file) if knows_ca else None)
        runtime = SimpleNamespace(reactor=self.clock, wall_clock=lambda: self.now, authorities=self.authorities)
        self.monitor = CertificateReloader("n1", self.served, runtime, [HOST])
        self.monitor.startService()
        self.addCleanup(self.monitor.stopService)

    async def connect(self, ca_file: Path) -> TlsTransport:
        connection = await deferToThread(connect, self.url, Deadline(30), str(ca_file))
        self.addCleanup(connection.close)
        return connection

    def assert_replaced(self) -> None:
        assert self.served.pair.chain != self.old
        assert list(self.monitor.advisories()) == []

    def assert_warns(self, words: str) -> None:
        assert self.served.pair.chain == self.old
        [warning] = self.monitor.advisories()
        assert words in warning.text
        assert list(self.monitor.problems()) == []

    async def test_a_renewal_loads_by_itself_and_connections_stay_open(self) -> None:
        await self.start()
        before = await self.connect(self.authority.file)
        self.install(self.authority.pair("new", HOST))
        await self.monitor.poll()
        after = await self.connect(self.authority.file)
        assert after._tls.getpeercert()["subject"] == ((("commonName", "new"),),)
        before.send(b"x", Deadline(30))
        assert await deferToThread(before.receive, 1, Deadline(30)) == b"x"

    async def test_another_ca_of_the_same_name_waits_for_sighup(self) -> None:
        await self.start()
        self.install(self.namesake.pair("new", HOST))
        await self.monitor.poll()
        self.assert_warns("would reject it")
        self.monitor.reload()
        self.assert_replaced()

    async def test_without_any_known_ca_a_renewal_waits(self) -> None:
        await self.start(knows_ca=False)
        await self.renew(self.authority.pair("new", HOST))
        self.assert_warns("--ca-file")

    async def test_without_a_ca_file_the_top_of_the_old_chain_decides(self) -> None:
        intermediate = Authority(self.directory, "intermediate", self.authority)
        await self.start(intermediate.pair("old", HOST), knows_ca=False)
        await self.renew(intermediate.pair("new", HOST, only_for_clients=True))
        self.assert_warns("purpose")
        await self.renew(intermediate.pair("new", HOST))
        self.assert_replaced()

    async def test_a_renewal_that_is_only_for_clients_waits(self) -> None:
        await self.start()
        await self.renew(self.authority.pair("new", HOST, only_for_clients=True))
        self.assert_warns("purpose")

    async def test_a_renewal_waits_until_a_slow_clock_accepts_it(self) -> None:
        await self.start()
        await self.renew(self.authority.pair("new", HOST, age=timedelta(seconds=10)))
        self.assert_warns("slow clock")
        self.now += SLOW_CLOCK_MAX_S
        await self.monitor.poll()
        self.assert_replaced()

    async def test_slow_clocks_do_not_delay_the_renewal_of_a_certificate_that_is_about_to_expire(self) -> None:
        await self.start(self.authority.pair("old", HOST, days=0.01))
        await self.renew(self.authority.pair("new", HOST, age=timedelta(seconds=10)))
        self.assert_replaced()

    async def test_a_renewal_with_its_name_only_in_the_subject_waits(self) -> None:
        await self.start(self.authority.pair("old", "flags.example"))
        await self.renew(self.authority.pair("flags.example"))
        *_, warning = self.monitor.advisories()
        assert "does not list flags.example" in warning.text

    async def test_a_renewal_without_its_intermediate_waits_although_the_ca_file_has_that(self) -> None:
        intermediate = Authority(self.directory, "intermediate", self.authority)
        await self.start(intermediate.pair("old", HOST))
        self.trust_also(intermediate.file)
        intermediate.chain = b""
        await self.renew(intermediate.pair("new", HOST))
        self.assert_warns("issuer")

    async def test_the_production_guides_ca_file_is_the_nodes_own_chain(self) -> None:
        first = Authority(self.directory, "first", self.authority)
        await self.start(first.pair("old", HOST), ca_file=self.files.certificate)
        with patch.dict(os.environ, SSL_CERT_FILE=str(self.authority.file)):
            first.chain = b""
            await self.renew(first.pair("new", HOST))
            self.assert_warns("issuer")
            for name in ("second", "third"):  # the node has not reread its --ca-file
                self.old = self.served.pair.chain
                await self.renew(self.from_intermediate(name))
                self.assert_replaced()

    async def test_a_renewal_that_was_saved_on_windows_loads(self) -> None:
        await self.start()
        self.install(self.authority.pair("new", HOST))
        for path in (self.files.certificate, self.files.key):
            path.write_text(path.read_text(), "utf-8-sig", newline="\r\n")
        await self.monitor.poll()
        self.assert_replaced()

    async def test_a_self_signed_certificate_never_loads_by_itself(self) -> None:
        await self.start(self.self_signed())
        self.install(self.self_signed())
        await self.monitor.poll()
        self.assert_warns("its CA")

    async def test_rewriting_the_same_certificate_gets_no_warning(self) -> None:
        await self.start(self.self_signed())
        self.files.certificate.write_text(self.files.certificate.read_text() + self.authority.file.read_text())
        await self.monitor.poll()
        assert list(self.monitor.advisories()) == []

    async def test_a_renewal_without_its_intermediate_waits(self) -> None:
        intermediate = Authority(self.directory, "intermediate", self.authority)
        await self.start(intermediate.pair("old", HOST))
        intermediate.chain = b""
        self.install(intermediate.pair("new", HOST))
        await self.monitor.poll()
        self.assert_warns("would reject it")

    async def renew(self, pair: Pair) -> None:
        self.install(pair)
        await self.monitor.poll()

    def from_intermediate(self, name: str, root: Authority | None = None) -> Pair:
        return Authority(self.directory, name, root or self.authority).pair("leaf", HOST)

    def trust_also(self, file: Path) -> None:
        self.authority.file.write_text(self.authority.file.read_text() + file.read_text())
        self.authorities.reload()

    async def test_a_renewal_that_lacks_a_name_waits_for_sighup(self) -> None:
        await self.start(self.authority.pair("old", HOST, "::1", "*.flags.example", "flags.example"))
        await self.renew(self.authority.pair("new", HOST, "n1.flags.example"))
        self.assert_warns("does not list *.flags.example, ::1")
        self.monitor.reload()
        self.assert_replaced()

    async def test_a_renewal_that_lacks_a_name_loads_before_the_check_fails(self) -> None:
        await self.start(self.authority.pair("old", HOST, "flags.example", days=0.5))
        await self.renew(self.authority.pair("new", HOST))
        self.assert_warns("does not list flags.example")
        self.now = self.monitor.expiries()[0].expires - 0.105 * DAY_S - 5
        assert list(self.monitor.problems()) == []
        await self.monitor.poll()
        self.assert_replaced()

    async def test_a_wildcard_or_another_case_keeps_a_name(self) -> None:
        await self.start(self.authority.pair("old", HOST, "n1.flags.example", "Flags.example"))
        await self.renew(self.authority.pair("new", HOST, "*.flags.example", "flags.example"))
        self.assert_replaced()

    async def test_another_ca_does_not_hide_a_lost_common_name(self) -> None:
        await self.start(self.authority.pair("flags.example"))
        await self.renew(self.namesake.pair("new", HOST))
        *_, warning = self.monitor.advisories()
        assert "would reject it" in warning.text
        assert warning.text.endswith(", and it does not list flags.example")

    async def test_another_intermediate_of_a_trusted_root_loads(self) -> None:
        await self.start(self.from_intermediate("first"))
        await self.renew(self.from_intermediate("second"))
        self.assert_replaced()
        await self.connect(self.authority.file)

    async def test_another_intermediate_of_a_root_of_the_platform_loads(self) -> None:
        await self.start(self.from_intermediate("first"), knows_ca=False)
        with patch.dict(os.environ, SSL_CERT_FILE=str(self.authority.file)):
            await self.renew(self.from_intermediate("second"))
        self.assert_replaced()

    async def test_another_intermediate_of_an_unknown_root_waits(self) -> None:
        await self.start(self.from_intermediate("first"), knows_ca=False)
        await self.renew(self.from_intermediate("second"))
        self.assert_warns("its CA")

    async def test_another_intermediate_waits_if_the_ca_file_lists_the_old_one(self) -> None:
        await self.start(self.from_intermediate("first"))
        self.trust_also(self.directory / "first.pem")
        await self.renew(self.from_intermediate("second"))
        self.assert_warns("would reject it")

    async def test_another_trusted_root_waits(self) -> None:
        await self.start(self.from_intermediate("first"))
        self.trust_also(self.namesake.file)
        await self.renew(self.from_intermediate("second", self.namesake))
        self.assert_warns("would reject it")

    async def test_any_valid_certificate_replaces_an_expired_one(self) -> None:
        await self.start(self.authority.pair("old", HOST, "flags.example", days=0.5))
        self.now += 0.49 * DAY_S
        await self.renew(self.namesake.pair("new", HOST))
        assert self.served.pair.chain == self.old
        self.now += 0.02 * DAY_S
        await self.monitor.poll()
        self.assert_replaced()

    async def test_a_forbidden_directory_is_reported_from_sighup_until_it_is_readable(self) -> None:
        await self.start()
        denied = PermissionError(errno.EACCES, "Permission denied", str(self.files.key))
        with patch.object(Path, "stat", side_effect=denied):  # tests may run as root
            await self.monitor.poll()
            before = list(self.monitor.advisories())
            self.monitor.reload()
            await self.monitor.poll()
        assert before == []
        self.assert_warns("Permission denied")
        await self.monitor.poll()
        assert list(self.monitor.advisories()) == []

    async def test_a_renewal_waits_until_it_is_valid(self) -> None:
        await self.start()
        self.install(self.authority.pair("new", HOST))
        self.now -= 11 * DAY_S
        await self.monitor.poll()
        self.assert_warns("not valid yet")
        self.now = time.time()
        await self.monitor.poll()
        self.assert_replaced()

    async def test_sighup_does_not_load_an_expired_certificate(self) -> None:
        await self.start()
        self.install(self.authority.pair("new", HOST, days=-1))
        self.monitor.reload()
        self.assert_warns("expired")

    async def test_an_appended_bundle_with_which_no_handshake_succeeds_leaves_the_old_pair(self) -> None:
        await self.start()
        working = self.files.certificate.read_bytes()
        many = b"".join(self.authority.cross_signed_by(self.namesake) for _ in range(300))
        for bundle, words in ((old_root(key_size=1024), "key too small"), (many, "excessive message size")):
            self.files.certificate.write_bytes(working + bundle)
            await self.monitor.poll()
            self.assert_warns(words)
            self.monitor.reload()
            self.assert_warns("Keep only the node's certificate")
            await self.connect(self.authority.file)

    async def test_an_unusable_key_leaves_the_old_pair(self) -> None:
        await self.start()
        encrypted = serialization.load_pem_private_key(self.files.key.read_bytes(), None).private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.BestAvailableEncryption(b"x")
        )
        other = self.authority.pair("other").key.read_bytes()
        for content, words in [(b"", "no private key"), (other, "does not match"), (encrypted, "passphrase")]:
            self.files.key.write_bytes(content)
            self.monitor.reload()
            self.assert_warns(words)
        self.files.key.unlink()
        await self.monitor.poll()
        self.assert_warns("cannot read")
        await self.connect(self.authority.file)

    async def test_half_a_file_leaves_the_old_pair(self) -> None:
        await self.start()
        self.install(self.authority.pair("new", HOST))
        with self.files.certificate.open("ab") as file:
            file.write(self.authority.file.read_bytes()[:200])
        self.monitor.reload()
        self.assert_warns("is truncated")
        assert self.served.pair.chain == self.old

    async def test_an_expired_certificate_starts_and_fails_the_check_until_it_is_renewed(self) -> None:
        await self.start(self.authority.pair("old", HOST, days=-1))
        [problem] = self.monitor.problems()
        assert problem.here
        self.install(self.authority.pair("new", HOST))
        await self.monitor.poll()
        assert list(self.monitor.problems()) == []

    async def test_only_the_ca_that_signed_it_counts_for_the_expiry(self) -> None:
        await self.start(self.authority.pair("old", HOST, days=365))
        self.now += 0.95 * DAY_S
        [problem] = self.monitor.problems()
        assert problem.text.startswith("the CA of")
        self.namesake.file.replace(self.authority.file)
        self.authorities.reload()
        self.monitor.reload()
        assert list(self.monitor.problems()) == []

    def with_old_root(self, name: str, days: float) -> Pair:
        """Return a public CA's bundle, which ends with an older root that signed the root of the platform."""
        self.enterContext(patch.dict(os.environ, SSL_CERT_FILE=str(self.authority.file)))
        old_root = Authority(self.directory, "old root")
        pair = self.authority.pair(name, HOST)
        with pair.certificate.open("ab") as file:
            file.write(self.authority.cross_signed_by(old_root, days) + old_root.file.read_bytes())
        return pair

    async def test_what_follows_a_root_of_the_platform_may_have_expired(self) -> None:
        await self.start(self.with_old_root("old", days=-1), knows_ca=False)
        assert list(self.monitor.problems()) == []
        await self.renew(self.with_old_root("new", days=-1))
        self.assert_replaced()
        assert len(self.served.pair.chain) == 3

    async def test_what_follows_a_root_of_the_platform_counts_if_the_ca_file_needs_it(self) -> None:
        await self.start(self.with_old_root("old", days=-1), ca_file=self.directory / "old root.pem")
        [problem] = self.monitor.problems()
        assert problem.text.startswith("the CA of")

    async def test_a_certificate_without_the_address_gets_a_warning(self) -> None:
        await self.start(self.authority.pair("old", "127.0.0.2"))
        self.assert_warns(f"does not list its address {HOST}")

    async def test_a_rejecting_client_is_reported_and_recovers_with_a_new_ca_file(self) -> None:
        await self.start()
        for _ in range(3):
            self.clock.advance(3)
            with pytest.raises(ssl.SSLCertVerificationError):
                await self.connect(self.namesake.file)
            await self.connections_closed()
        self.assert_warns(f"{HOST} keeps rejecting")
        self.authority.file.replace(self.namesake.file)
        await self.connect(self.namesake.file)


class WholeNodeTests(WholeNodeTestCase):
    def start_with(self, pair: Pair, *arguments: str):
        ports = [f"--{name}={pair.endpoint(HOST, reserve_port())}" for name in ("http", "flagd", "ofrep-public")]
        node = build_node(parse("--name=n1", "--no-journal", f"--bind={HOST}:{reserve_port()}", *ports, *arguments))
        self.addCleanup(node.stopService)
        node.privilegedStartService()
        node.startService()
        return node

    def test_one_reload_replaces_the_certificate_of_all_ports_and_the_cas(self) -> None:
        authority = Authority.new(self.directory)
        node = self.start_with(authority.pair("n1", "n1"), f"--ca-file={authority.file}")
        [warning] = node.parts.health.advisories()
        assert "does not list its address" in warning.text
        Authority.new(self.directory).pair("n1", HOST)
        node.getServiceNamed("reloader").reload()
        assert node.parts.health.advisories() == []
        subjects = [expiry.subject for expiry in node.parts.health.expiries()]
        assert subjects == ["the certificate of n1", "the CA of the certificate of n1"]

    def test_with_a_cluster_key_the_name_of_the_node_is_enough(self) -> None:
        key = self.directory / "cluster.key"
        key.touch(0o600)
        key.write_text(new_key())
        node = self.start_with(Authority.new(self.directory).pair("n1", "n1"), f"--key-file={key}")
        assert node.parts.health.advisories() == []
