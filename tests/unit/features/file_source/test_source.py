"""A node that serves a file."""

import json
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from twisted.python.usage import UsageError
from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.errors import ConfigError
from onevalue.common.protocol.file_cluster import FILE_CLUSTER
from onevalue.features.file_source.source import POLL_INTERVAL_S
from onevalue.node.options.config import OPTIONS
from onevalue.node.options.file_source import options_for_file, serving_file
from onevalue.node.options.parser import Options
from tests.support.web.node import WebNode

FIRST = {"shop": {"checkout": True, "banner": "hello"}}


class SourceTests(SynchronousTestCase):
    def setUp(self):
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.file = Path(directory.name, "flags.yaml")

    def start(self, text="shop:\n  checkout: true\n  banner: hello\n"):
        self.file.write_text(text)
        self.node = WebNode(source=self.file, cluster_name=FILE_CLUSTER).start_features()

    def poll(self, count=2):
        self.node.clock.pump([POLL_INTERVAL_S] * count)

    @property
    def value(self):
        return self.node.get("/v1/value").json["value"]

    @property
    def problems(self):
        return [problem.text for feature in self.node.features for check in feature.checks for problem in check()]

    def test_the_node_starts_with_the_file_and_follows_a_removal(self):
        self.start()
        assert self.value == FIRST
        self.file.write_text("shop: {checkout: false}")
        self.poll()
        assert self.value == {"shop": {"checkout": False}}

    def test_half_of_a_save_is_never_served(self):
        self.start()
        self.file.write_text("shop:\n  checkout: true\n")
        self.poll(1)
        self.file.write_text("shop:\n  checkout: true\n  banner: bye\n")
        self.poll(1)
        assert self.value == FIRST
        self.poll(1)
        assert self.value["shop"]["banner"] == "bye"

    def test_an_unusable_save_keeps_the_last_flags_and_is_a_problem(self):
        self.start()
        for text, cause in (
            ("shop:\n  checkout: [\n", "line 3"),
            ("shop:\n  checkout: off\n", "line 2"),
            ("", "empty"),
            ("42", "not an object"),
            ('{"features": [{"name": "nav", "strategies": []}]}', "onevalue import unleash"),
        ):
            self.file.write_text(text)
            self.poll()
            assert self.value == FIRST
            assert cause in "".join(self.problems)
        self.file.unlink()
        self.poll()
        assert "cannot read" in "".join(self.problems)
        self.file.write_text(json.dumps(FIRST))
        self.poll()
        assert self.problems == []

    def test_an_unusable_file_does_not_start_the_node(self):
        with pytest.raises(ConfigError, match="line 1"):
            self.start("shop: {")

    def test_schedules_do_not_run_and_a_past_step_is_harmless(self):
        steps = '{"2020-01-01T09:00Z": 50, "2023-11-14T22:14Z": 100}'
        self.start(f"sale: {{enabled: true, enabled_for: {{percent: 0}}, schedule: {steps}}}")
        self.node.clock.advance(3600)
        assert self.value == {"sale": {"enabled": True, "enabled_for": {"percent": 0}}}
        assert "schedules in a file do not run: .sale" in self.node.get("/v1/status").body.decode()

    def test_every_write_is_refused_with_the_name_of_the_file(self):
        self.start()
        before = self.node.store.current
        condition = {"If-Match": f'"{before.tag}"'}
        for route, body in (
            ("PATCH /v1/value", {"shop": {"checkout": False}}),
            ("PATCH /v1/value?for=60", {"shop": {"checkout": False}}),
            ("PATCH /v1/value?force=true", {"shop": {"checkout": True}}),
            ("PATCH /v1/value/dry-run", {"shop": {"checkout": False}}),
            ("PUT /v1/value", {}),
            ("PUT /v1/rollout", {"id": "r1", "on": ["n1"], "next": {**FIRST, "new": 1}}),
            ("GET /set/7", None),
        ):
            response = self.node.request(*route.split(), json.dumps(body).encode() if body else b"{}", condition)
            assert response.status == 403, (route, response.body)
            assert str(self.file) in response.body.decode()
        assert self.node.store.current is before

    def test_an_undo_is_refused_before_its_preview(self):
        self.start()
        response = self.node.get("/v1/undo")
        assert response.status == 403
        assert "file" in response.json["detail"]

    def test_the_remedy_for_an_invalid_flag_is_the_file(self):
        self.start("nav: {enabled: true, enabled_for: {percent: x}}")
        [problem] = self.node.get("/v1/status").json["health"]["troubles"]
        assert problem["mend"] == "correct the file"


class OptionTests(SynchronousTestCase):
    def test_the_environment_of_a_cluster_is_ignored(self):
        cluster = {"join": "10.0.0.1", "label": "ours", "data_dir": "/var/lib/onevalue", "bind": "0.0.0.0"}
        given = {"source": "flags.yaml", **cluster}
        texts = options_for_file(given, [OPTIONS[field].name for field in cluster])
        assert set(cluster.items()).isdisjoint(texts.items())
        assert texts["no_journal"] == "yes"

    def test_the_options_of_a_cluster_are_refused(self):
        with pytest.raises(UsageError, match="--join: cannot be used with --from"):
            Options({}).parseOptions(["--from", "flags.yaml", "--join", "10.0.0.1"])

    def test_each_port_is_on_loopback(self):
        for option in ("--http", "--flagd", "--ofrep-public"):
            options = Options({"HOME": "/home/x"})
            options.parseOptions([option, "0.0.0.0:9000"])
            with pytest.raises(ConfigError, match="loopback"):
                serving_file(options["config"])
