"""What the blocking client does before it connects: it checks its URLs, looks them up, and loads certificates."""

import socket
from pathlib import Path
from tempfile import TemporaryDirectory

from twisted.trial.unittest import SynchronousTestCase

from onevalue import Nodes
from onevalue.client.blocking.trust import context_for
from tests.lab.certificates import Authority
from tests.support.client.scripted_node import raw_response, scripted_node, state_json


class LookupTests(SynchronousTestCase):
    def setUp(self):
        self.node = self.enterContext(scripted_node(lambda link, _: link.sendall(raw_response(200, state_json(1, 7)))))
        self.port = self.node.port
        self.lookups = 0
        getaddrinfo = socket.getaddrinfo

        def resolve(_host, _port, **options):
            self.lookups += 1
            return getaddrinfo("127.0.0.1", self.port, **options)

        self.patch(socket, "getaddrinfo", resolve)
        self.nodes = Nodes([f"n{self.node.port}.example"])

    def test_requests_share_a_recent_lookup(self):
        self.nodes.get()
        self.nodes.patch({})
        assert self.lookups == 1

    def test_a_name_that_has_moved_is_looked_up_again_at_once(self):
        with scripted_node(self.node.script) as old:
            self.port = old.port
            self.nodes.get()
        self.port = self.node.port
        assert self.nodes.patch({}).value == 7


class SchemeTests(SynchronousTestCase):
    def test_a_bare_name_takes_the_https_of_its_list(self):
        urls = Nodes(["https://a:8080", "b:8080", "c", "http://d:8080"]).urls
        assert urls == ["https://a:8080", "https://b:8080", "https://c:8080", "http://d:8080"]

    def test_explicit_schemes_get_none(self):
        with self.assertNoLogs("onevalue"):
            Nodes(["https://a:8080", "http://b:8080"])
            Nodes(["a", "b"])


class TrustTests(SynchronousTestCase):
    def test_a_context_is_shared_until_the_ca_file_changes(self):
        directory = Path(self.enterContext(TemporaryDirectory()))
        file = Authority.new(directory).file
        first = context_for(str(file))
        assert context_for(str(file)) is first
        file.write_bytes(Authority.new(directory, "other").file.read_bytes())
        assert context_for(str(file)).get_ca_certs() != first.get_ca_certs()
