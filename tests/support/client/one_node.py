"""A secured node in memory, which the command and each library can reach."""

import io
import os
from contextlib import redirect_stderr, redirect_stdout
from unittest.mock import patch

from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli import main as cli
from onevalue.common.types import Generation
from onevalue.node.embedding import EmbeddedValue
from onevalue.store.state import State
from tests.support.client.simulated_urls import Node, SimulatedUrls
from tests.support.environment.isolation import use_virtual_time
from tests.support.web.secured_node import ADMIN, SecuredNode

URL = "http://10.0.0.1:8080"


class FailureError(Exception):
    """The caller has reported a failure, in whichever way it does that."""


class OneNodeTestCase(SynchronousTestCase):
    """Also stands in for the cluster of `SimulatedUrls`. A subclass sets `initial_value`."""

    def setUp(self):
        use_virtual_time(self)
        self.hold(self.initial_value)
        self.token = ADMIN
        self.before_patch = lambda: None
        self.servers = {URL: Node(self, 0)}
        self.urls = SimulatedUrls([self], self.servers)
        self.urls.patch_into(self)

    def hold(self, value):
        self.node = SecuredNode(state=State(Generation(1), value))

    def run_for(self, seconds):
        self.node.clock.advance(seconds)

    def start_request(self, _index, method, path, body, headers):
        if method == "PATCH":
            self.before_patch()
        return self.node.start_request(method, path, body, headers)

    @property
    def value(self):
        return self.node.store.current.value

    def embedded(self):
        embedded = EmbeddedValue(self.node.context)
        embedded.startService()
        self.addCleanup(embedded.stopService)
        return embedded

    def command(self, *words):
        """Run the command as a script does. Raise FailureError unless it exits with 0."""
        err = io.StringIO()
        environ = {"ONEVALUE_URL": URL, "ONEVALUE_TOKEN": self.token}
        with redirect_stdout(io.StringIO()), redirect_stderr(err), patch.dict(os.environ, environ):
            if cli.main([*words]):
                raise FailureError(err.getvalue())
