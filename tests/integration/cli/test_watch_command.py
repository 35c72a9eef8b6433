"""The whole `onevalue watch` command, against a node on a real port."""

import json
from contextlib import redirect_stderr, redirect_stdout
from io import StringIO

from onevalue.cli.main import main
from tests.support.client.blocking_client import BlockingClientTestCase, stream_of
from tests.support.client.scripted_node import event, raw_response, scripted_node

REFUSAL = raw_response(401, {"detail": "the token was revoked"})


class WatchCommandTests(BlockingClientTestCase):
    def run_watch(self, url, *options):
        self.out = StringIO()
        self.err = StringIO()
        with redirect_stdout(self.out), redirect_stderr(self.err):
            return main(["watch", "--url", url, *options])

    def revoking_node(self):
        """Return the URL of a node that sends two states, disconnects, and then rejects the token."""
        responses = iter([stream_of(1, "first") + event(2, "second")])
        return self.enterContext(scripted_node(lambda link, _: link.sendall(next(responses, REFUSAL)))).url

    def test_it_prints_each_state_until_it_is_rejected(self):
        assert self.run_watch(self.revoking_node()) == 1
        assert [line.split()[-1] for line in self.out.getvalue().splitlines()] == ['"first"', '"second"']
        assert "the token was revoked" in self.err.getvalue()

    def test_json_has_one_line_per_state_and_one_for_the_error(self):
        self.run_watch(self.revoking_node(), "--json")
        *states, error = map(json.loads, self.out.getvalue().splitlines())
        assert [state["generation"] for state in states] == [1, 2]
        assert "the token was revoked" in str(error)

    def test_exec_ends_if_the_node_rejects_it(self):
        assert self.run_watch(self.member(REFUSAL).url, "--exec", "true") == 1
        assert "the token was revoked" in self.err.getvalue()

    def test_a_missing_program_is_reported_before_connecting(self):
        node = self.member(REFUSAL)
        assert self.run_watch(node.url, "--exec", "./no-such-program") == 2
        assert "no-such-program" in self.err.getvalue()
        assert node.connections == []
