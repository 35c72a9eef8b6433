"""Test reading files of certificates as people and Windows save them."""

import ssl
import tempfile
from pathlib import Path

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.blocking.trust import CA_BUNDLE_SIZE_MAX, context_for
from tests.lab.certificates import Authority


class CertificateTests(SynchronousTestCase):
    def setUp(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.path = Path(directory.name, "ca.pem")
        self.one, self.other = (Authority.new(Path(directory.name), name).file.read_text() for name in ("a", "b"))

    def test_all_file_encodings_yield_the_same_certificates(self) -> None:
        text = f"Unsere Behörde\n{self.one}\n# and a new one\n{self.other}"
        saved = {
            "notepad": text.encode("utf-8-sig"),
            "powershell": text.encode("utf-16"),
            "windows": text.replace("\n", "\r\n").encode("cp1252"),
            "indented": text.replace("\n", "\n  ").encode(),
            "no last line end": text.rstrip().encode(),
            "joined without line ends": (self.one.rstrip() + self.other).encode(),
            "appended by powershell": self.one.encode() + self.other.encode("utf-16"),
        }
        for how, data in saved.items():
            self.path.write_bytes(data)
            trusted = context_for(str(self.path)).get_ca_certs(binary_form=True)
            assert set(trusted) == {ssl.PEM_cert_to_DER_cert(pem) for pem in (self.one, self.other)}, how

    def test_a_file_without_a_certificate_is_an_error(self) -> None:
        """Python would trust all authorities of the system."""
        for content in (b"", b"no certificate", b"-----BEGIN PRIVATE KEY-----\n-----END PRIVATE KEY-----\n"):
            self.path.write_bytes(content)
            with pytest.raises(ssl.SSLError, match="no PEM certificate"):
                context_for(str(self.path))

    def test_an_endless_file_is_refused(self) -> None:
        with pytest.raises(OSError, match=f"larger than {CA_BUNDLE_SIZE_MAX}"):
            context_for("/dev/zero")
