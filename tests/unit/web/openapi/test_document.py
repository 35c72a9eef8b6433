"""/v1/openapi.json has valid schemas, lists every route, and matches a node's responses."""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any, cast

import jsonschema_rs
from twisted.internet.defer import fail, succeed
from twisted.trial.unittest import SynchronousTestCase

from onevalue import web
from onevalue.common.errors import BusyError
from onevalue.common.membership.members import KeyResult, QueryResult, Status
from onevalue.common.types import GENERATION_MAX, Generation
from onevalue.gossip.wire.encryption import Envelope, Keyring
from onevalue.replication.sync_messages import SyncMessage, encode_sync_message
from onevalue.store.state import State
from onevalue.store.store import Source
from onevalue.web.openapi.components import REASONS
from onevalue.web.responses import _STATUS
from onevalue.web.server.connection import REQUEST_TIME_MAX_S
from tests.support.fakes import make_member
from tests.support.web.cases import Cluster
from tests.support.web.node import Response, WebNode, logged_errors
from tests.support.web.whole_writes import BLIND, on_purpose

WEB = Path(web.__path__[0])
DOCUMENT = WebNode(value_size_max=65536).get("/v1/openapi.json").json
KEY = b'{"key": "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="}'
HERE = {"Host": "n1", "Content-Type": "application/json"}
ELSEWHERE = {"Origin": "http://elsewhere.example"}


def operations() -> Iterator[tuple[str, str, dict[str, Any]]]:
    for path, methods in DOCUMENT["paths"].items():
        for method, operation in methods.items():
            yield method.upper(), path, operation


def operation(method: str, path: str) -> dict[str, Any]:
    return cast("dict[str, Any]", DOCUMENT["paths"][path][method.lower()])


def resolved(part: dict[str, Any]) -> dict[str, Any]:
    if "$ref" not in part:
        return part
    _, kind, name = part["$ref"].removeprefix("#/").split("/")
    return cast("dict[str, Any]", DOCUMENT["components"][kind][name])


def refs(part: object) -> Iterator[str]:
    if isinstance(part, dict):
        yield from ([part["$ref"]] if "$ref" in part else [])
        part = list(part.values())
    if isinstance(part, list):
        for each in part:
            yield from refs(each)


def send_request(
    node: WebNode, method: str, url: str, body: bytes = b"", headers: dict[str, str] | None = None
) -> Response:
    lines = {**HERE, **({"Content-Length": str(len(body))} if body else {}), **on_purpose(method, url, headers)}
    head = f"{method} {url} HTTP/1.1\r\n" + "".join(f"{name}: {value}\r\n" for name, value in lines.items())
    [response] = node.dial(head.encode() + b"\r\n" + body, "127.0.0.1").take_responses()
    return response


class DocumentTests(SynchronousTestCase):
    def test_its_schemas_are_valid(self) -> None:
        for name, schema in DOCUMENT["components"]["schemas"].items():
            assert jsonschema_rs.meta.is_valid({"$schema": "https://json-schema.org/draft/2020-12/schema", **schema}), (
                name
            )

    def test_each_component_exists_and_is_used(self) -> None:
        there = [f"#/components/{kind}/{name}" for kind, found in DOCUMENT["components"].items() for name in found]
        named = list(dict.fromkeys(refs(DOCUMENT)))
        assert [name for name in named if name not in there] == []
        unused = [name for name in there if name not in named]
        assert [name for name in unused if not re.search(r"/responses/|/securitySchemes/", name)] == []

    def test_each_operation_has_a_unique_id_and_a_summary(self) -> None:
        names = [each["operationId"] for _, _, each in operations()]
        assert len(names) == len(dict.fromkeys(names))
        assert [each["operationId"] for _, _, each in operations() if not each["summary"]] == []

    def test_each_operation_names_the_token_that_it_needs(self) -> None:
        tokens = {each["operationId"]: each["x-token"] for _, _, each in operations()}
        assert tokens["checkHealth"] == "none"
        assert tokens["readValue"] == "read"
        assert tokens["patchValue"] == "write"
        assert tokens["forceLeave"] == "administrator"

    def test_parameters_of_paths_are_described(self) -> None:
        for _, path, each in operations():
            named = [found["name"] for found in each.get("parameters", []) if found["in"] == "path"]
            assert named == re.findall(r"\{([^}]*)\}", path)

    def test_bounds_are_imported(self) -> None:
        paths = [*WEB.glob("openapi/**/*.py"), *WEB.parent.glob("features/*/api.py")]
        sources = [path.read_text(encoding="utf-8") for path in paths]
        assert sources
        numbers = [line for source in sources for line in re.findall(r"^[A-Z_]+ = [0-9].*", source, re.MULTILINE)]
        assert numbers == []


class RouteTests(SynchronousTestCase):
    def test_each_route_is_described(self) -> None:
        described = [f"{method} {path}" for method, path, each in operations() if each["responses"]["200"]]
        assert sorted(WebNode().router.routes) == sorted(described), "give the @operation a name, summary and response"

    def test_each_error_that_is_raised_has_its_reason(self) -> None:
        sources = "".join(path.read_text(encoding="utf-8") for path in WEB.parent.rglob("*.py"))
        raised = [int(status) for status in re.findall(r"(?:ProblemError|refuse)\(\s*(\d{3})\b", sources)]
        raised += [int(status) for status in re.findall(r"return (\d{3}), ", sources)]
        assert len(raised) > 20
        assert [status for status in raised if status >= 400 and status not in {*REASONS, 405}] == []

    def test_every_write_operation_lists_all_write_errors(self) -> None:
        for method, path in [("PUT", "/v1/value"), ("PATCH", "/v1/value"), ("GET", "/set/{newVal}")]:
            declared = operation(method, path)["responses"]
            assert [status for status in [*_STATUS.values(), 403] if str(status) not in declared] == [], path
        assert "412" in operation("PUT", "/v1/value")["responses"]


class ServedTests(SynchronousTestCase):
    def test_the_description_is_served(self) -> None:
        response = WebNode(value_size_max=1000).get("/v1/openapi.json")
        assert (response.status, response.headers["content-type"]) == (200, "application/json")
        served = response.json
        assert served["info"]["version"] == "1.2.3"
        schemas = served["components"]["schemas"]
        assert "1000 bytes" in schemas["Value"]["description"]
        schemas["Value"] = DOCUMENT["components"]["schemas"]["Value"]
        assert served == DOCUMENT, "nothing else depends on the node"

    def test_a_client_with_the_current_etag_gets_304(self) -> None:
        node = WebNode()
        tag = node.get("/v1/openapi.json").headers["etag"]
        response = node.get("/v1/openapi.json", If_None_Match=tag)
        assert (response.status, response.headers["etag"], response.body) == (304, tag, b"")
        assert WebNode(value_size_max=1).get("/v1/openapi.json", If_None_Match=tag).status == 200


class ResponseTests(SynchronousTestCase):
    def described(self, status: int, method: str, path: str, response: Response) -> None:
        assert response.status == status, response
        found = resolved(operation(method, path)["responses"][str(status)])
        for name, header in found.get("headers", {}).items():
            assert name.lower() in response.headers or not resolved(header).get("required"), name
        if "content" not in found:
            assert response.body == b""
            return
        [(media_type, content)] = found["content"].items()
        assert response.headers["content-type"].partition(";")[0] == media_type
        body = response.body.decode() if media_type == "text/plain" else response.json
        jsonschema_rs.validate({**content["schema"], "components": DOCUMENT["components"]}, body)

    def test_each_field_of_the_status_is_described(self) -> None:
        for options in ([], ["--value-file=/v", "--value-dir=/d", "--rpc=::1", "--redis=1", "--ofrep"]):
            node = WebNode(options=options)
            components = node.get("/v1/openapi.json").json["components"]
            status, schema = node.get("/v1/status").json, components["schemas"]["Status"]
            assert set(status) - set(schema["properties"]) == set()
            jsonschema_rs.validate({**schema, "components": components}, status)

    def test_read_responses_match_the_description(self) -> None:
        node = WebNode(state=State(Generation(3), {"a": [1, None]}, "n2", 12.5))
        node.membership.set_members(make_member("n1", http="http:8080"), make_member("n2", "10.0.0.2"))
        node.membership.contact_s = 0.25
        known = {"If-None-Match": "*"}
        for status, path, url, headers in [
            (200, "/v1/value", "", {}),
            (304, "/v1/value", "", known),
            (412, "/v1/value", "", {"If-Match": '"x"'}),
            (400, "/v1/value", "", {"If-None-Match": "x"}),
            (413, "/v1/value", "", {"Content-Length": "999999999"}),
            (431, "/v1/value", "", {"X": "x" * 9000}),
            (200, "/v1/value.json", "", {}),
            (304, "/v1/value.json", "", known),
            (412, "/v1/value.json", "", {"If-Match": '"x"'}),
            (200, "/v1/value.json", "?pointer=/a/0", {}),
            (400, "/v1/value.json", "?pointer=a", {}),
            (404, "/v1/value.json", "?pointer=/b", {}),
            (200, "/v1/members", "?rtt_from=n2", {}),
            (404, "/v1/members", "?rtt_from=nobody", {}),
            (200, "/v1/targets", "", {}),
            (200, "/v1/status", "", {}),
            (200, "/v1/openapi.json", "", {}),
            (304, "/v1/openapi.json", "", known),
            (200, "/get", "", {}),
            (400, "/get", "", {"Host": "a b"}),
            (414, "/get", "?" + "x" * 9000, {}),
            (200, "/healthz", "", {}),
            (200, "/readyz", "", {}),
        ]:
            self.described(status, "GET", path, send_request(node, "GET", path + url, b"", headers))

    def test_write_responses_match_the_description(self) -> None:
        node, last, learner = (
            WebNode(value_size_max=100),
            WebNode(state=State(Generation(GENERATION_MAX), 1)),
            WebNode(),
        )
        learner.replicator.start(learner.clock.seconds(), has_peers=True)
        for status, asked, url, body, headers in [
            (200, node, "", b'{"b": 1}', {}),
            (200, node, "", b'{"b": 2}', {"Prefer": "return=minimal"}),
            (428, node, "", b"1", BLIND),
            (200, node, "?ack=1&timeout=2", b"1.5", {"If-Match": "*"}),
            (400, node, "", b"{", {}),
            (403, node, "", b"1", ELSEWHERE),
            (409, last, "", b"1", {}),
            (412, node, "", b"1", {"If-Match": '"x"'}),
            (413, node, "", b'"%b"' % (b"1" * 99), {}),
            (415, node, "", b"1", {"Content-Type": "text/html"}),
            (503, learner, "", b"1", {}),
        ]:
            self.described(status, "PUT", "/v1/value", send_request(asked, "PUT", "/v1/value" + url, body, headers))
        node.put(b"{}")
        for status, asked, url, body, headers in [
            (200, node, "?author=ann&message=INC-4", b'{"b": 1}', {"Content-Type": "application/merge-patch+json"}),
            (400, node, "?author=%0a", b"{}", {}),
            (409, node, "", b"1", {}),
            (412, node, "", b"{}", {"If-Match": '"x"'}),
            (413, node, "", b'{"c": "%b"}' % (b"1" * 89), {}),
            (415, node, "", b"{}", {"Content-Type": "text/html"}),
            (503, learner, "", b"{}", {}),
        ]:
            self.described(status, "PATCH", "/v1/value", send_request(asked, "PATCH", "/v1/value" + url, body, headers))
        for status, asked, url in [(200, node, ""), (404, node, "?tag=x"), (409, last, "")]:
            self.described(status, "GET", "/v1/undo", send_request(asked, "GET", "/v1/undo" + url))
        for status, asked, value, headers in [
            (428, node, "-7", {}),
            (200, node, "-7", {"If-Match": "*"}),
            (400, node, "x", {}),
            (403, node, "7", ELSEWHERE),
            (404, node, "7%2f8", {}),
            (409, last, "7", {}),
            (503, learner, "7", {}),
        ]:
            self.described(status, "GET", "/set/{newVal}", send_request(asked, "GET", f"/set/{value}", b"", headers))
        self.described(503, "GET", "/readyz", send_request(learner, "GET", "/readyz"))

    def test_ack_responses_match_the_description(self) -> None:
        held, above, missing, lost = Cluster("n2"), Cluster("n2"), Cluster("n2"), Cluster("n2")
        wires = [each.put("?ack=2&timeout=2") for each in (held, above, missing, lost)]
        held.respond()
        above.respond(State(Generation(9), 90, "n2"))
        missing.wait(2.1)
        lost.node.store.merge(State(Generation(1), 8, "n2"), Source.EVENT)
        lost.node.clock.advance(0)
        for status, wire in zip((200, 200, 504, 409), wires, strict=True):
            [response] = wire.take_responses()
            self.described(status, "PUT", "/v1/value", response)

    def test_sync_responses_match_the_description(self) -> None:
        node, sealed = WebNode(), WebNode(envelope=Envelope(keyring=Keyring([bytes(16)], bytes)))
        small = encode_sync_message(SyncMessage("n2", learning=False, state=State(Generation(3), 30, "n2")))
        named = encode_sync_message(SyncMessage("n2", learning=False, state=None, named="3-0123456789abcdef"))
        large = encode_sync_message(SyncMessage("n2", learning=False, state=State(Generation(4), "x" * 2000, "n2")))
        for status, asked, body in [(200, node, small), (200, node, named), (200, node, large), (200, node, large)]:
            self.described(status, "POST", "/notify", send_request(asked, "POST", "/notify", body))
        for status, asked, body in [(400, node, b"{}"), (403, sealed, small)]:
            self.described(status, "POST", "/notify", send_request(asked, "POST", "/notify", body))
        path = "/notify/{curVal}/{curGeneration}"
        for status, asked, url in [
            (200, node, "/notify/9/9"),
            (400, node, "/notify/9/x"),
            (403, sealed, "/notify/9/9"),
        ]:
            self.described(status, "GET", path, send_request(asked, "GET", url))

    def test_cluster_responses_match_the_description(self) -> None:
        node, busy = WebNode(), WebNode()
        node.membership.set_members(make_member("n1"), make_member("n2"))
        node.membership.query_result = succeed(QueryResult(("n1",), (("n1", b"x"), ("n2", b"\xff"))))
        busy.membership.query_result = fail(BusyError("too many queries"))
        for status, asked, path, body, headers in [
            (200, node, "/v1/query", b'{"name": "a", "ack": true, "nodes": null}', {}),
            (400, node, "/v1/query", b'{"name": "a", "timeout_s": 26}', {}),
            (503, busy, "/v1/query", b'{"name": "a"}', {}),
            (200, node, "/v1/event", b'{"name": "a", "payload": "b"}', {}),
            (403, node, "/v1/event", b'{"name": "a"}', ELSEWHERE),
            (415, node, "/v1/event", b'{"name": "a"}', {"Content-Type": "text/html"}),
            (200, node, "/v1/force-leave", b'{"name": "n1", "prune": true}', {}),
            (404, node, "/v1/force-leave", b'{"name": "n9"}', {}),
            (409, node, "/v1/force-leave", b'{"name": "n2"}', {}),
        ]:
            self.described(status, "POST", path, send_request(asked, "POST", path, body, headers))

    def test_key_responses_match_the_description(self) -> None:
        for status, result in [
            (200, KeyResult(2, 2, 0, {}, {"0123456789abcdef": 2}, {"0123456789abcdef": 2})),
            (409, KeyResult(2, 2, 1, {"n2": "no"}, {}, {})),
            (504, KeyResult(2, 1, 0, {}, {}, {})),
        ]:
            node = WebNode()
            node.membership.key_result = succeed(result)
            self.described(status, "GET", "/v1/keys", send_request(node, "GET", "/v1/keys"))
            self.described(status, "POST", "/v1/keys/{action}", send_request(node, "POST", "/v1/keys/use", KEY))
        node.membership.set_members(make_member("n1"), make_member("n2", status=Status.FAILED))
        self.described(409, "POST", "/v1/keys/{action}", send_request(node, "POST", "/v1/keys/remove", KEY))
        self.described(404, "POST", "/v1/keys/{action}", send_request(node, "POST", "/v1/keys/lose", KEY))
        self.described(400, "POST", "/v1/keys/{action}", send_request(node, "POST", "/v1/keys/use", b"{}"))
        self.described(403, "GET", "/v1/keys", node.get("/v1/keys"))

    def test_error_responses_match_the_description(self) -> None:
        node = WebNode()
        slow = [node.dial(f"GET {path} HTTP/1.1\r\nX: ".encode()) for path in ("/v1/value", "/get")]
        node.clock.advance(REQUEST_TIME_MAX_S + 1)
        for path, wire in zip(("/v1/value", "/get"), slow, strict=True):
            [response] = wire.take_responses()
            self.described(408, "GET", path, response)
        self.patch(node.membership, "members", lambda: 1 / 0)
        self.described(500, "GET", "/v1/members", node.get("/v1/members"))
        assert len(logged_errors(self, ZeroDivisionError)) == 1
