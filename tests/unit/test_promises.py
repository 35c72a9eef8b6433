"""The list of promised interfaces detects every removal, and its message says what to do."""

from copy import deepcopy
from enum import IntEnum
from unittest.mock import patch

from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli import cluster, main
from onevalue.cli.subcommand import Subcommand
from onevalue.client import functions
from onevalue.client.blocking.nodes import Nodes
from onevalue.node.options.config import OPTIONS
from onevalue.node.service import Node
from tests.support.features.metrics_node import full_node
from tests.support.project import promises
from tests.support.web.node import WebNode


class RemovalTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.promised = promises.promised()

    def gone(self, before: set[str], after: set[str]) -> set[str]:
        return (self.promised & before) - after

    def test_a_removed_command_or_flag_is_detected(self) -> None:
        before = {*promises.commands()}
        bare = Subcommand(lambda _: None, cluster.members)
        with patch.dict(main.SUBCOMMANDS), patch.object(cluster, "MEMBERS", bare):
            del main.SUBCOMMANDS["undo"]
            gone = self.gone(before, {*promises.commands()})
        assert {"onevalue undo", "onevalue members --json"} <= gone
        assert "onevalue members" not in gone

    def test_a_changed_exit_status_is_detected(self) -> None:
        before = {*promises.commands()}
        with patch.object(promises, "Exit", IntEnum("Exit", {"DONE": 0, "CONDITION": 4})):
            gone = self.gone(before, {*promises.commands()})
        assert "exit status 3: condition" in gone
        assert "exit status 0: done" not in gone

    def test_a_removed_option_is_detected_with_its_default_and_variables(self) -> None:
        before = {*promises.options(), *promises.variables()}
        with patch.dict(OPTIONS):
            del OPTIONS["join"], OPTIONS["history_max"]
            gone = self.gone(before, {*promises.options(), *promises.variables()})
        assert gone >= {"variable ONEVALUE_JOIN", "variable CLUSTER_ADDR", "option --history-max default 1000"}

    def test_a_removed_route_parameter_or_field_is_detected(self) -> None:
        described = WebNode().get("/v1/openapi.json").json
        before = {*promises.routes(deepcopy(described))}
        del described["paths"]["/v1/undo"]
        described["paths"]["/v1/value"]["get"]["parameters"].clear()
        del described["components"]["schemas"]["State"]["properties"]["tag"]
        gone = self.gone(before, {*promises.routes(described)})
        assert {"GET /v1/undo operation proposeUndo", "GET /v1/value query wait"} <= gone
        assert {"GET /v1/value answers .tag string", "GET /v1/history answers .history[].tag string"} <= gone

    def test_a_removed_event_or_event_field_is_detected(self) -> None:
        described = WebNode().get("/v1/openapi.json").json
        before = {*promises.routes(deepcopy(described))}
        schema = described["paths"]["/v1/live"]["get"]["responses"]["200"]["content"]["text/event-stream"]["schema"]
        del schema["x-events"]["hosts"]
        del described["components"]["schemas"]["LiveState"]["properties"]["text"]
        gone = self.gone(before, {*promises.routes(described)})
        assert {"GET /v1/live answers event hosts", "GET /v1/live answers event state .text? string"} <= gone

    def test_a_removed_field_of_the_open_status_schema_is_detected(self) -> None:
        journal = {"healthy": True, "trouble": None}
        before = {
            *promises.status({"journal": journal, "engine": {"swim": 1}}, {"GET /v1/status answers .journal object"})
        }
        after = {*promises.status({"journal": {"healthy": True}}, set())}
        assert self.gone(before, after) == {"GET /v1/status answers .journal.trouble"}

    def test_a_removed_metric_or_label_is_detected(self) -> None:
        scraped = full_node().get("/metrics").body.decode()
        before = {*promises.metrics(scraped)}
        after = {*promises.metrics(scraped.replace("onevalue_ready ", "ready ").replace('status="', 'state="'))}
        assert {"metric onevalue_ready", "metric onevalue_members label status"} <= self.gone(before, after)

    def test_a_removed_python_function_or_argument_is_detected(self) -> None:
        before = {*promises.python()}
        with patch.object(Nodes, "set", Nodes.get), patch.object(functions, "set", functions.get):
            gone = self.gone(before, {*promises.python()})
        assert {"python onevalue.Nodes.set takes message = None", "python onevalue.set takes 1: value"} <= gone
        with patch.object(Nodes, "set", None):
            assert "python onevalue.Nodes.set" in self.gone(before, {*promises.python()})

    def test_a_moved_column_is_detected(self) -> None:
        before = {*promises.prints("members", "NAME  ADDRESS  STATUS\nn1  10.0.0.1  alive\n")}
        gone = self.gone(before, {*promises.prints("members", "NAME  STATUS  ADDRESS\n")})
        assert gone == {"onevalue members prints 2: ADDRESS", "onevalue members prints 3: STATUS"}


class CompletenessTests(SynchronousTestCase):
    def test_the_full_node_has_a_sample_of_every_metric_in_the_code(self) -> None:
        assert promises.unsampled_metrics(full_node().get("/metrics").body.decode()) == set()

    def test_an_empty_or_absent_metric_is_detected(self) -> None:
        unsampled = promises.unsampled_metrics(WebNode().get("/metrics").body.decode())
        assert "onevalue_expiry_timestamp_seconds" in unsampled
        assert "onevalue_flags_file_healthy" in unsampled

    def test_a_new_method_of_the_embedded_node_is_detected(self) -> None:
        with patch.object(Node, "undo", Node.get, create=True):
            assert "python onevalue.tap.makeService().undo" in {*promises.embedding()}

    def test_a_new_method_of_a_client_is_detected_even_if_undocumented(self) -> None:
        with patch.object(Nodes, "undo", Nodes.get, create=True):
            assert "python onevalue.Nodes.undo" in {*promises.python()}


class DifferenceTests(SynchronousTestCase):
    def test_each_differing_line_is_reported_with_advice(self) -> None:
        assert promises.difference({"same", "old"}, {"same", "new"}) == (
            "Programs rely on this, and it has gone. Bring it back:\n  old\n"
            "This is new. If it is to be permanent, record it with `make promises`:\n  new"
        )

    def test_identical_lines_give_an_empty_diff(self) -> None:
        assert not promises.difference({"same"}, {"same"})
