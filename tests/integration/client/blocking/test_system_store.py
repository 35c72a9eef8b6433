"""The blocking client trusts the system's bundle and its directory."""

import os
import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest import mock, skipIf

from twisted.trial.unittest import SynchronousTestCase

from onevalue.client.blocking import http
from onevalue.client.plans import NotSent, Request
from tests.lab.certificates import Authority
from tests.support.client.blocking_client import PATIENCE_S
from tests.support.client.scripted_node import certified, raw_response, scripted_node
from tests.support.skips import skip_if_missing


@skipIf(sys.platform != "linux", "other systems always load their whole store")
class SystemStoreTests(SynchronousTestCase):
    def setUp(self):
        skip_if_missing(None if shutil.which("openssl") else "no openssl: install Debian's package openssl")
        directory = Path(self.enterContext(TemporaryDirectory()))
        tls, self.ours = certified(directory)
        self.other = Authority.new(directory, "other").file
        self.node = self.enterContext(scripted_node(lambda link, _: link.sendall(raw_response(200, 7)), tls))
        self.store = directory / "certs"
        self.store.mkdir()

    def install(self, in_directory, in_bundle):
        for file in in_directory:
            shutil.copy(file, self.store)
        subprocess.run(["openssl", "rehash", self.store], check=True)
        bundle = self.store / "ca-certificates.crt"
        bundle.write_bytes(b"".join(file.read_bytes() for file in in_bundle))
        self.enterContext(mock.patch.dict(os.environ, SSL_CERT_FILE=str(bundle), SSL_CERT_DIR=str(self.store)))

    def read(self):
        return http.exchange(self.node.url, Request("GET", "/v1/value"), PATIENCE_S)

    def test_a_ca_that_is_only_in_the_directory_is_trusted(self):
        self.install([self.other, self.ours], [self.other])
        assert self.read().status == 200

    def test_a_ca_that_was_only_appended_to_the_bundle_is_trusted(self):
        self.install([self.other], [self.other, self.ours])
        assert self.read().status == 200

    def test_a_ca_in_neither_place_is_not_trusted(self):
        self.install([self.other], [self.other])
        assert isinstance(self.read(), NotSent)
