"""Each form of certificate or key that is refused gets an `openssl` command, whose result is accepted."""

import re
import shutil
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.blocking.trust import context_for
from onevalue.common.errors import ConfigError
from onevalue.node.tls.identity import Identity
from onevalue.node.tls.served_certificates import TlsFiles
from onevalue.replication.trust.certificates import read_authorities
from tests.lab.certificates import Authority
from tests.support.skips import skip_if_missing

HOST = "127.0.0.1"
P7B = "openssl crl2pkcs7 -nocrl -certfile cert.pem -out FILE"
PFX = "openssl pkcs12 -export -in cert.pem -inkey key.pem -passout pass:x -out FILE"

CERTIFICATE_FORMS = (
    ("openssl x509 -in cert.pem -outform DER -out FILE", "storeutl", ""),
    ("openssl x509 -in cert.pem -addtrust serverAuth -out FILE", "storeutl", ""),
    (P7B, "pkcs7", ""),
    (f"{P7B} -outform DER", "pkcs7", "-inform DER"),
    (PFX, "pkcs12", "-passin pass:x"),
)
KEY_FORMS = (
    ("openssl pkey -in key.pem -outform DER -out FILE", "pkey", ""),
    ("openssl pkey -in key.pem -aes256 -passout pass:x -out FILE", "pkey", "-passin pass:x"),
    (PFX, "pkcs12", "-passin pass:x"),
)
"""How to make each form, the subcommand that converts it, and what the user adds or types."""


class ConversionTests(SynchronousTestCase):
    def setUp(self):
        skip_if_missing(None if shutil.which("openssl") else "no openssl: install Debian's package openssl")
        self.directory = Path(self.enterContext(TemporaryDirectory()))
        authority = Authority.new(self.directory)
        pair = authority.pair("node", HOST)
        self.ca = authority.file
        self.certificate = pair.certificate.rename(self.directory / "cert.pem")
        self.key = pair.key.rename(self.directory / "key.pem")

    def shell(self, command):
        subprocess.run(["sh", "-c", command], cwd=self.directory, check=True, capture_output=True)

    def check(self, forms, read):
        for making, subcommand, more in forms:
            self.shell(making)
            with pytest.raises((ConfigError, OSError)) as caught:
                read(self.directory / "FILE")
            [command] = re.findall(rf"`(openssl {subcommand} [^`]+)`", str(caught.value))
            self.shell(f"{command} {more}")
            [converted] = self.directory.glob("new.*")
            read(converted)
            converted.unlink()

    def test_a_nodes_certificate(self):
        self.check(CERTIFICATE_FORMS, lambda path: TlsFiles(path, self.key, None, None, None).read())

    def test_a_nodes_key(self):
        self.check(KEY_FORMS, lambda path: TlsFiles(self.certificate, path, None, None, None).read())

    def test_a_nodes_ca_file(self):
        self.check(CERTIFICATE_FORMS, read_authorities)

    def test_a_clients_ca_file(self):
        self.check(CERTIFICATE_FORMS, lambda path: context_for(str(path)))

    def test_the_files_of_init(self):
        self.check(CERTIFICATE_FORMS, lambda path: Identity.read([path, self.key, self.ca], [HOST]))
        self.check(KEY_FORMS, lambda path: Identity.read([self.certificate, path, self.ca], [HOST]))

    def test_a_certificate_for_an_rsa_pss_key_must_be_reissued(self):
        files = TlsFiles(self.certificate, self.key, None, None, None)
        self.shell("openssl req -x509 -newkey rsa-pss -nodes -subj /CN=n -keyout key.pem -out cert.pem")
        with pytest.raises(ConfigError, match="RSA-PSS") as caught:
            files.read()
        [command] = re.findall("`(.+)`", str(caught.value))
        self.shell(f"{command} && mv new.key key.pem && openssl req -x509 -key key.pem -subj /CN=n -out cert.pem")
        assert len(files.read().chain) == 1
