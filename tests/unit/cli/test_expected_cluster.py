"""ONEVALUE_CLUSTER_NAME says staging, but the URLs lead to production."""

import io
import json
import os
from contextlib import redirect_stderr, redirect_stdout
from unittest.mock import patch

from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli import main as cli
from tests.support.client.simulated_urls import Node, SimulatedUrls
from tests.support.environment.isolation import use_virtual_time
from tests.support.simulation.served_cluster import ServedCluster

URLS = [f"http://10.0.0.{number}:8080" for number in (1, 2, 3)]
NAV = {"enabled": True, "enabled_for": {"percent": 10}}
VALUE = {"checkout": True, "coupons": True, "sale": False, "nav": NAV, "rps": 10}

REFUSED = (
    ("set", ".rps=20"),
    ("set", ".rps=20", "--warnings-as-errors"),
    ("set", ".checkout=false", ".rps=20"),
    ("set", json.dumps({**VALUE, "rps": 20})),
    ("flag", ".sale", "on"),
    ("flag", ".nav", "50%"),
    ("flag", ".nav", "0%", "--add", "users=ann"),
    ("flag", ".nav", "20%,50%", "--check", "true"),
    ("rollout", ".rps=20", "--check", "true"),
    ("event", "deploy"),
)

TAKING_AWAY = (
    ("set", json.dumps({**VALUE, "coupons": False})),
    ("flag", ".checkout", "off"),
    ("flag", ".nav", "5%"),
    ("flag", ".nav", "--exclude", "users=ann"),
    ("flag", ".nav", "0%", "--for", "1h"),
    ("set", ".nav=false"),
)


class Rules:
    def setUp(self):
        use_virtual_time(self)
        self.start("production")

    def start(self, cluster_name):
        self.cluster = ServedCluster(cluster_name=cluster_name)
        self.cluster.call(0, "PUT /v1/value", VALUE)
        self.cluster.run_for(0.5)
        self.servers = {url: Node(self.cluster, index) for index, url in enumerate(URLS)}
        SimulatedUrls([self.cluster], self.servers).patch_into(self)

    def command(self, *words, name="staging"):
        """Return the exit status and the error output."""
        err = io.StringIO()
        environ = {"ONEVALUE_URL": ",".join(self.urls), "ONEVALUE_CLUSTER_NAME": name}
        with redirect_stdout(io.StringIO()), redirect_stderr(err), patch.dict(os.environ, environ):
            return cli.main(words), err.getvalue()

    def test_a_write_is_refused_with_both_names(self):
        for words in REFUSED:
            status, err = self.command(*words)
            assert status == 1, words
            assert "'production', but ONEVALUE_CLUSTER_NAME is 'staging'" in err, words
            assert self.cluster.value(0) == VALUE

    def test_a_write_that_only_takes_away_passes_with_one_warning(self):
        for words in TAKING_AWAY:
            before = self.cluster.value(0)
            status, err = self.command(*words)
            assert status == 0, (words, err)
            assert err.count("'production', but ONEVALUE_CLUSTER_NAME is 'staging'") == 1, words
            assert self.cluster.value(0) != before

    def test_a_read_passes(self):
        assert self.command("get")[0] == 0

    def test_the_right_name_passes_silently(self):
        status, err = self.command("set", ".rps=20", name="production")
        assert status == 0
        assert "ONEVALUE_CLUSTER_NAME" not in err

    def test_a_cluster_without_a_name_passes(self):
        self.start("")
        assert self.command("set", ".rps=20")[0] == 0

    def test_the_url_option_ignores_the_variable(self):
        assert self.command("set", ".rps=20", "--url", URLS[0])[0] == 0

    def test_a_kill_needs_no_further_request(self):
        def requests_of_kill(flag, name):
            requests = self.servers[URLS[0]].requests
            requests.clear()
            self.command("flag", flag, "off", name=name)
            return [request.method for request in requests].index("PATCH")

        assert requests_of_kill(".checkout", "production") == 1
        assert requests_of_kill(".coupons", "staging") == 1


class OneUrlTests(Rules, SynchronousTestCase):
    urls = URLS[:1]


class ThreeUrlsTests(Rules, SynchronousTestCase):
    urls = URLS
