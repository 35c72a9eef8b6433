"""A node reads the same certificate files as `init`, at its start and at a reload."""

import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from textwrap import indent

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.x509 import load_pem_x509_certificates
from twisted.trial.unittest import SynchronousTestCase

from onevalue.node.options.http_endpoint import read_http, tls_files_of
from onevalue.node.tls.client_acceptance import why_rejected
from onevalue.node.tls.identity import Identity
from tests.lab.certificates import Authority, old_root

HOST = "127.0.0.1"


class TlsFilesTests(SynchronousTestCase):
    def setUp(self):
        self.directory = Path(self.enterContext(TemporaryDirectory()))
        root = Authority(self.directory, "root")
        self.issuer = Authority(self.directory, "intermediate", root)
        self.pair = self.issuer.pair("node", HOST)
        self.root = root.file.read_text()
        self.intermediate = self.issuer.file.read_text()
        self.leaf = self.pair.certificate.read_text().removesuffix(self.intermediate)
        self.chain = self.leaf + self.intermediate + self.root

    def start(self, more=""):
        description = self.pair.endpoint(HOST, 0) + more
        read_http(description)
        return tls_files_of(description).read()

    def refusal(self, more=""):
        with pytest.raises(ValueError, match=r"^(has an unusable|is not a usable)") as caught:
            self.start(more)
        return str(caught.value)

    def assert_clients_accept(self, served):
        assert why_rejected(served.spare_context, load_pem_x509_certificates(self.root.encode())) is None

    def test_it_serves_the_whole_chain_of_any_file_that_init_reads(self):
        for how, data in {
            "no final newlines": self.chain.replace("-\n-", "--").encode(),
            "the root first": (self.root + self.intermediate + self.leaf).encode(),
            "a BOM in each part": self.chain.replace("-----BEGIN", "\ufeff-----BEGIN").encode(),
            "UTF-16": self.chain.encode("utf-16"),
            "ASCII appended to UTF-16": self.leaf.encode("utf-16") + (self.intermediate + self.root).encode(),
            "UTF-16 appended to ASCII": self.leaf.encode() + (self.intermediate + self.root).encode("utf-16"),
            "blank lines": self.chain.replace("\n", "\r\r\n").encode(),
            "indented": indent(self.chain, "    ").encode(),
            "indented issuers": (self.leaf + indent(self.intermediate + self.root, "\t")).encode(),
        }.items():
            self.pair.certificate.write_bytes(data)
            served = self.start()
            assert served.chain == load_pem_x509_certificates(self.chain.encode()), how
            self.assert_clients_accept(served)
            assert Identity.read([self.pair.certificate, self.pair.key], [HOST]).chain == self.chain, how

    def test_it_reads_any_key_that_init_reads(self):
        key = self.pair.key.read_text()
        for data in (key.encode("utf-16"), indent(key, "  ").encode(), (self.root.rstrip() + key).encode()):
            self.pair.key.write_bytes(data)
            self.assert_clients_accept(self.start())

    def test_the_extra_chain_is_decoded_too(self):
        self.pair.certificate.write_text(self.leaf)
        self.issuer.file.write_text(self.intermediate, "utf-16", newline="\r\n")
        self.assert_clients_accept(self.start(f":extraCertChain={self.issuer.file}"))

    def test_an_intermediate_that_the_library_skips_is_not_left_out_silently(self):
        self.pair.certificate.write_text(self.leaf + self.intermediate.replace("CERTIFICATE", "TRUSTED CERTIFICATE"))
        assert "openssl storeutl" in self.refusal()

    def test_it_does_not_start_with_a_chain_that_fails_every_handshake(self):
        self.pair.certificate.write_bytes(self.chain.encode() + old_root(key_size=1024))
        assert "no client could connect" in self.refusal()

    @pytest.mark.slow
    def test_a_root_with_the_serial_number_zero_gets_no_warning(self):
        """It needs a process of its own, because test runners replace the filters of warnings."""
        self.pair.certificate.write_bytes(self.chain.encode() + old_root())
        program = "import sys, onevalue.node.options.http_endpoint as module; module.read_http(sys.argv[1])"
        command = [sys.executable, "-c", program, self.pair.endpoint(HOST, 0)]
        assert subprocess.run(command, capture_output=True, check=True, text=True).stderr == ""

    def test_it_starts_with_a_certificate_that_init_refuses(self):
        self.issuer.pair("node", days=-1)
        assert len(self.start().chain) == 2

    def test_a_truncated_chain_is_not_served_without_its_intermediate(self):
        for length in (1, 8, 20, 200):
            self.pair.certificate.write_text(self.leaf + self.intermediate[:length])
            assert f"{self.pair.certificate} is truncated" in self.refusal()

    def test_a_key_with_a_passphrase_is_refused_without_a_prompt(self):
        key = serialization.load_pem_private_key(self.pair.key.read_bytes(), None)
        for form in (serialization.PrivateFormat.PKCS8, serialization.PrivateFormat.TraditionalOpenSSL):
            self.pair.key.write_bytes(
                key.private_bytes(serialization.Encoding.PEM, form, serialization.BestAvailableEncryption(b"x"))
            )
            assert f"{self.pair.key} has a passphrase" in self.refusal()

    def test_the_key_of_another_certificate_is_named(self):
        self.issuer.pair("other").key.replace(self.pair.key)
        assert f"does not match the key {self.pair.key}" in self.refusal()

    def test_a_misspelled_argument_is_refused(self):
        assert "extraChain" in self.refusal(":extraChain=ca.pem")
