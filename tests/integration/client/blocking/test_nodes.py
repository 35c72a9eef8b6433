"""`onevalue.Nodes`, the client of plain Python programs and of the command, against scripted nodes."""

import json
import os
import pickle
import subprocess
import sys
from functools import partial
from unittest import mock

import pytest
from twisted.trial.unittest import SynchronousTestCase

import onevalue
from onevalue.client.blocking import nodes
from onevalue.client.urls import url_of
from tests.lab.command_process import NOBODY
from tests.support.client.scripted_node import raw_response, scripted_node, state_json


class RequestTests(SynchronousTestCase):
    def test_the_last_responding_node_is_tried_first(self) -> None:
        with scripted_node(lambda link, _: link.sendall(raw_response(200, state_json(3, "x")))) as node:
            asked = onevalue.Nodes([NOBODY, node.url], token="a-token")
            assert (asked.get().value, asked.urls[0]) == ("x", node.url)
            assert b"Authorization: Bearer a-token\r\n" in node.requests[0]

    def test_repr_does_not_show_the_token(self) -> None:
        shown = repr(onevalue.Nodes(["10.0.0.1"], token="a-token"))
        assert "10.0.0.1" in shown
        assert "a-token" not in shown

    def test_a_write_sends_its_options(self) -> None:
        with scripted_node(lambda link, _: link.sendall(raw_response(200, state_json(4, 1)))) as node:
            asked = onevalue.Nodes([node.url])
            written = asked.set([1], if_match="3-00", ack="all", timeout_s=2, author="ann", message="INC 4")
            assert written.generation == 4
            asked.patch({"a": None}, if_match="*", author="")
        head, _, body = node.requests[0].partition(b"\r\n\r\n")
        assert head.startswith(b"PUT /v1/value?ack=all&timeout=2&author=ann&message=INC+4&kind=plain HTTP/1.1\r\n")
        assert head.endswith(b'\r\nIf-Match: "3-00"')
        assert json.loads(body) == [1]
        assert node.requests[1].startswith(b"PATCH /v1/value?literal=false HTTP/1.1\r\n")
        assert b"If-Match: *\r\n" in node.requests[1]

    def test_each_failure_has_its_exception(self) -> None:
        asked = onevalue.Nodes([NOBODY])
        with pytest.raises(onevalue.UnreachableError):
            asked.set(1)
        with pytest.raises(onevalue.UnfitValueError):
            asked.set(float("nan"))
        for status, error in ((412, onevalue.ConditionFailedError), (401, onevalue.RefusedError)):
            refusal = raw_response(status, {})
            with scripted_node(lambda link, _, message=refusal: link.sendall(message)) as node, pytest.raises(error):
                onevalue.Nodes([node.url]).set(1)
        with scripted_node(lambda *_: None) as node, pytest.raises(onevalue.OutcomeOpenError):
            onevalue.Nodes([node.url]).set(1)

    def test_addresses_are_parsed_as_in_the_cli(self) -> None:
        urls = onevalue.Nodes(["n1", "n2:81", "::1", "http://n3"]).urls
        assert urls == ["http://n1:8080", "http://n2:81", "http://[::1]:8080", "http://n3"]
        urls = onevalue.Nodes(["n1:81/", "n2/v1/value", "http://n3:8080/v1/value", "http://n4/onevalue/v1"]).urls
        assert urls == ["http://n1:81", "http://n2:8080", "http://n3:8080", "http://n4/onevalue"]
        for text in ("abc", "abc\n", "write abc", "Bearer abc", "read abc # ann"):
            assert onevalue.Nodes(["n1"], token=text).token == "abc"
        for wrong in ([], "n1", ["ftp://n1"], ["n 1"], ["http://a:b@n1"]):
            with pytest.raises(ValueError, match="node"):
                onevalue.Nodes(wrong)
        with pytest.raises(ValueError, match="token"):
            onevalue.Nodes(["n1"], token="a\nb")


class PackageTests(SynchronousTestCase):
    def test_the_functions_use_the_environment(self) -> None:
        with mock.patch.dict(os.environ, {"ONEVALUE_URL": "n1, n2:81", "ONEVALUE_TOKEN": "t"}):
            assert nodes.here() == onevalue.Nodes(["n1", "n2:81"], "t")
            assert nodes.here() is nodes.here()
        with mock.patch.dict(os.environ, clear=True):
            assert nodes.here().urls == ["http://127.0.0.1:8080"]

    def test_an_imported_function_reads_the_variables_at_each_call(self) -> None:
        calls = [
            onevalue.get,
            partial(onevalue.set, 1),
            partial(onevalue.patch, {}),
            partial(onevalue.set_enabled, "sale", enabled=False),
        ]
        for call in (onevalue.watch, *calls):
            with mock.patch.dict(os.environ, {"ONEVALUE_URL": "ftp://late"}), pytest.raises(ValueError, match="late"):
                call()

    def test_a_function_can_be_mocked_with_its_signature(self) -> None:
        mocked = mock.create_autospec(onevalue.set_enabled)
        mocked("sale", enabled=False)
        mocked.assert_called_once_with(name="sale", enabled=False)

    def test_a_function_can_be_sent_to_a_process_pool(self) -> None:
        assert pickle.loads(pickle.dumps(onevalue.get)) is onevalue.get  # our own bytes

    def test_the_public_modules_need_no_import_of_their_own(self) -> None:
        program = "import onevalue; assert onevalue.errors.ClientError is onevalue.client.ClientError"
        subprocess.run([sys.executable, "-c", program], check=True)

    def test_all_public_names_are_exported(self) -> None:
        for name in ("patch", "watch", "aio", "Nodes", "Watched", "Reading", "ClientError"):
            assert getattr(onevalue, name) is not None
        for name in ("nothing", "NoSuchError"):
            assert not hasattr(onevalue, name)


class PrefixTests(SynchronousTestCase):
    def test_only_a_route_of_the_api_is_removed_from_a_url(self):
        for base in ("http://h/api/v1/onevalue", "http://h/v1/settings", "http://v1"):
            assert url_of(base) == url_of(f"{base}/v1/value") == base
