"""`onevalue init --service`. tools/check_production.py starts nodes with its files."""

import re
import shlex
import socket
from os import environ as real_environ  # CommandTestCase replaces os.environ, but OpenSSL reads this
from pathlib import Path
from tempfile import TemporaryDirectory
from textwrap import indent
from unittest.mock import patch

from cryptography.hazmat.primitives import serialization

from onevalue.cli.init import service
from onevalue.cli.init.files import digest_entry
from onevalue.common.security.pem_files import PEM_SIZE_MAX
from onevalue.common.security.self_signed import hosts_missing_from
from onevalue.common.security.tokens import Right, token_file
from onevalue.node.options.config import HOST_NAMES_MAX
from tests.lab.certificates import Authority
from tests.support.cli.command_in_memory import CommandTestCase
from tests.support.manual.blocks import block

NODES = "n1.flags.example,n2.flags.example,n3.flags.example"
DROP_IN = "systemd/system/onevalue.service.d/production.conf"
SECRETS = ["onevalue.key", "onevalue.tokens", "onevalue.tls-key"]


class ServiceTestCase(CommandTestCase):
    def setUp(self):
        super().setUp()
        temporary = TemporaryDirectory()
        self.addCleanup(temporary.cleanup)
        self.home = Path(temporary.name)
        self.directory = self.home / "production"
        resolve = socket.getaddrinfo
        self.patch(socket, "getaddrinfo", lambda *given, **more: resolve(*given, **more, flags=socket.AI_NUMERICHOST))

    def command(self, *options, join=NODES):
        return ["init", "--service", "--dir", str(self.directory), "--join", join, *map(str, options)]

    def init(self, *options, join=NODES):
        status, out, err = self.run_(*self.command(*options, join=join))
        assert err == ""
        assert status == 0
        return out

    def refusal(self, *options, join=NODES):
        """Return the error, and check that nothing was written."""
        before = self.contents()
        error = self.usage(*self.command(*options, join=join))
        assert self.contents() == before
        return error

    def contents(self):
        return {path: path.is_file() and path.read_bytes() for path in self.home.rglob("*")}

    def text(self, name):
        return (self.directory / name).read_text()

    def settings(self):
        words = shlex.split(self.text(DROP_IN))
        return dict(re.findall(r"Environment=ONEVALUE_(\w+)=(.*)", "\n".join(words)))


class ServiceTests(ServiceTestCase):
    def test_it_prints_the_commands_of_the_guide(self):
        out = self.init("--cluster-name", "production").replace(str(self.home), "~")
        for words in ("for host in", "apt install", "export ONEVALUE_URL"):
            assert indent(block("guides/production.md", words), "    ") in out
        assert "export ONEVALUE_CACHE_DIR=" in out

    def test_each_token_is_only_in_its_own_file(self):
        out = self.init()
        for name, right in (("onevalue-admin.token", Right.WRITE), ("onevalue-read.token", Right.READ)):
            token = self.text(name).strip().encode()
            assert token_file(self.directory / "onevalue.tokens").read().right_of(token) is right
            assert [path.name for path, data in self.contents().items() if data and token in data] == [name]
            assert token.decode() not in out

    def test_the_settings_and_the_certificate_have_all_names(self):
        self.init("--cluster-name", "eu west", "--host-names", "ui", "--proxy", "lb", join="N1.,192.0.2.2:7946")
        settings = self.settings()
        assert settings["JOIN"] == "n1,192.0.2.2"
        assert settings["CLUSTER_SIZE"] == "2"
        assert settings["CLUSTER_NAME"] == "eu west"
        assert settings["HOST_NAMES"] == "n1,ui,lb"
        assert hosts_missing_from(self.text("onevalue.crt").encode(), ["n1", "192.0.2.2", "ui", "lb", "n4"]) == ["n4"]

    def test_ipv6_nodes_listen_on_ipv6(self):
        assert "https://[2001:db8::7]:8080" in self.init(join="2001:db8::7")
        assert self.settings()["HTTP"].endswith("interface=[::]")

    def test_a_second_run_changes_nothing_even_without_the_tokens(self):
        first = self.init()
        self.init()
        for path in self.directory.glob("*.token"):
            path.unlink()
        before = self.contents()
        assert self.init().partition("\n\n")[2] == first.partition("\n\n")[2]
        assert self.contents() == before

    def test_the_copy_step_makes_the_secrets_private(self):
        [command] = re.findall(r"chmod 600 (.*)", self.init())
        assert command.split() == [f"/etc/{name}" for name in SECRETS]

    def test_it_says_what_overrides_the_settings(self):
        assert "/etc/default/onevalue" in self.init()

    def test_a_second_run_with_other_nodes_points_to_the_manual(self):
        self.init()
        for join in ("n1.flags.example", f"{NODES},n4.flags.example"):
            assert "rotation.md" in self.refusal(join=join)

    def test_wrong_modes_do_not_travel_to_the_hosts(self):
        self.init()
        (self.directory / "onevalue.crt").chmod(0o600)
        assert "chmod 644" in self.refusal()
        (self.directory / "onevalue.tls-key").chmod(0o644)
        assert "chmod 600" in self.refusal()

    def test_a_weaker_token_file_is_refused(self):
        self.run_("init", "--dir", str(self.directory))
        for text, error in {
            "write 0123456789abcdef": "clear text",
            f"write {digest_entry(self.directory / 'onevalue-admin.token')}": "lacks the digest of onevalue-read.token",
        }.items():
            (self.directory / "onevalue.tokens").write_text(text)
            assert error in self.refusal()

    def test_bad_hosts_are_refused(self):
        for join, error in {
            "": "needs --join",
            "n1,N1": "twice",
            "n1:8080": "without its port",
            "https://n1": "is a URL",
            "n%h": "not a valid host name",
            "a..b": "not a valid host name",
            ",".join(f"n{number}" for number in range(HOST_NAMES_MAX + 1)): "limit",
        }.items():
            assert error in self.refusal(join=join)

    def test_it_needs_a_directory_other_than_that_of_the_service(self):
        self.patch(service, "SERVICE_DIRECTORY", self.directory)
        assert "directory of its own" in self.refusal()
        assert "directory of its own" in self.usage("init", "--service", "--join", NODES)

    def test_its_options_are_not_ignored_without_it(self):
        assert "need --service" in self.usage("init", "--dir", str(self.directory), "--tls", "a.pem")


class OwnCertificateTests(ServiceTestCase):
    def setUp(self):
        super().setUp()
        self.root = Authority(self.home, "root")
        self.issuer = Authority(self.home, "intermediate", self.root)
        self.pair = self.issuer.pair("nodes", "*.flags.example")
        self.files = [self.pair.certificate, self.pair.key, self.root.file]

    def test_nodes_serve_the_chain_and_trust_its_root(self):
        self.init("--tls", *self.files)
        assert self.text("onevalue.crt") == self.pair.certificate.read_text() + self.root.file.read_text()
        assert self.text("onevalue.ca.pem") == self.root.file.read_text()
        assert self.settings()["CA_FILE"] == "/etc/onevalue.ca.pem"
        assert "made " not in self.init()

    def test_order_encoding_and_unrelated_cas_do_not_matter(self):
        self.init("--tls", *self.files)
        parts = [Authority(self.home, "unrelated").file, *reversed(self.files)]
        bundle = self.home / "all.pem"
        bundle.write_text("Bag Attributes\n".join(path.read_text() for path in parts), "utf-16", newline="\r\n")
        assert "made " not in self.init("--tls", bundle)

    def make_root_public(self):
        self.environ["SSL_CERT_FILE"] = str(self.root.file)
        self.enterContext(patch.dict(real_environ, SSL_CERT_FILE=str(self.root.file)))

    def test_a_public_root_is_copied_but_programs_are_not_limited_to_it(self):
        self.make_root_public()
        out = self.init("--tls", *self.files)
        assert "export ONEVALUE_CA_FILE" not in out
        assert "onevalue.crt onevalue.ca.pem" in out
        assert f"ONEVALUE_CA_FILE={self.directory}/onevalue.ca.pem" in out
        assert self.text("onevalue.ca.pem") == self.root.file.read_text()

    def test_what_follows_a_public_root_may_have_expired(self):
        self.make_root_public()
        old_root = Authority(self.home, "old root")
        with self.pair.certificate.open("ab") as file:
            file.write(self.root.cross_signed_by(old_root, days=-1) + old_root.file.read_bytes())
        assert "onevalue.ca.pem" not in self.init("--tls", self.pair.certificate, self.pair.key)
        assert self.text("onevalue.crt") == self.pair.certificate.read_text()

    def test_a_certificate_without_alternative_names_gets_the_remedy(self):
        self.issuer.pair("nodes")
        assert "Reissue it with" in self.refusal("--tls", *self.files)

    def test_a_public_ca_needs_no_file(self):
        self.make_root_public()
        assert "onevalue.ca.pem" not in self.init("--tls", self.pair.certificate, self.pair.key)
        assert "CA_FILE" not in self.settings()

    def test_a_missing_ca_is_named(self):
        assert "CN=root" in self.refusal("--tls", self.pair.certificate, self.pair.key)

    def test_a_wildcard_covers_one_label(self):
        for host in ("n1", "flags.example", "n1.eu.flags.example", "192.0.2.1"):
            assert f"does not cover {host}." in self.refusal("--tls", *self.files, join=host)
        assert "does not cover ui." in self.refusal("--tls", *self.files, "--host-names", "ui")

    def test_it_needs_exactly_the_certificates_key(self):
        other = self.issuer.pair("other", "*.flags.example")
        assert "matches the key" in self.refusal("--tls", self.pair.certificate, other.key)
        assert "0 private keys" in self.refusal("--tls", self.pair.certificate)
        assert "2 private keys" in self.refusal("--tls", *self.files, other.key)
        self.pair.key.write_text(self.pair.key.read_text() + other.key.read_text())
        assert "2 private keys" in self.refusal("--tls", *self.files)

    def test_a_certificate_that_clients_reject_is_refused(self):
        for flaw, error in (({"days": -1}, "expired"), ({"only_for_clients": True}, "purpose")):
            self.issuer.pair("nodes", "*.flags.example", **flaw)
            assert error in self.refusal("--tls", *self.files)

    def test_an_unusable_file_is_named(self):
        pem = self.pair.key.read_bytes()
        encrypted = serialization.load_pem_private_key(pem, None).private_bytes(
            serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.BestAvailableEncryption(b"x")
        )
        for error, data in {
            "has a passphrase": encrypted,
            "contains no private key in PEM, or a damaged one": pem[:40] + pem[60:],
            "contains no": b"",
            "is larger": b" " * (PEM_SIZE_MAX + 1),
        }.items():
            self.pair.key.write_bytes(data)
            assert f"{self.pair.key} {error}" in self.refusal("--tls", *self.files)

    def test_an_earlier_certificate_is_not_kept_silently(self):
        self.init()
        assert "differs" in self.refusal("--tls", *self.files)
