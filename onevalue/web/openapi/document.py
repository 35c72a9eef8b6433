"""The OpenAPI 3.1.0 description of the HTTP API, and the route that serves it.

`_operations` describes the routes in the order of docs/http.md, `components` their parameters and errors, and `schemas`
all JSON. Features add their own (`Extension.description`). tests/unit/web/test_openapi.py checks the description
against the routes and their responses.
"""

import hashlib
import json
import re
from collections.abc import Mapping, Sequence
from functools import cached_property

from klein import Klein
from twisted.web.iweb import IRequest

from onevalue.replication.signing import NONCE_HEADER, SIGNATURE_HEADER
from onevalue.web.access import Need, need_of
from onevalue.web.extension import Extension
from onevalue.web.openapi.components import ANYWHERE, CREDIT, PARAMETERS, answer, errors, text_answer
from onevalue.web.openapi.schemas import (
    FLAG,
    OBJECT,
    SECONDS,
    TEXT,
    Description,
    Operation,
    Part,
    both,
    record,
    ref,
    schemas,
)
from onevalue.web.requests import MERGE_PATCH, client_has
from onevalue.web.responses import respond_json_bytes

ABOUT = """\
One JSON document, identical on every host of a fleet. Every GET route supports HEAD; `/get`, `/set` and
`/notify/{curVal}/{curGeneration}` accept any method. A node with a token file requires `Authorization: Bearer TOKEN`,
but allows anonymous reads unless the file has a read token. Errors are problem documents (RFC 9457) under `/v1`, and
one line of text elsewhere."""


class OpenApiRoutes:
    """GET /v1/openapi.json."""

    def __init__(self, version: str, value_size_max: int, extensions: Sequence[Extension]) -> None:
        self._version = version
        self._value_size_max = value_size_max
        self._extensions = extensions

    def add_to(self, app: Klein) -> None:
        """Register the route on `app`."""
        app.route("/v1/openapi.json", methods=["GET"])(self.describe)

    def describe(self, request: IRequest) -> bytes:
        """Respond with the description, or 304 if the ETag matches."""
        body, tag = self._description
        return b"" if client_has(request, tag) else respond_json_bytes(request, body)

    @cached_property
    def _description(self) -> tuple[bytes, str]:
        """The body and its ETag, built on first use."""
        features = [extension.description() for extension in self._extensions]
        body = json.dumps(document(self._version, self._value_size_max, features)).encode()
        return body, hashlib.sha256(body).hexdigest()[:16]


def document(version: str, value_size_max: int, features: Sequence[Description]) -> Part:
    """Return the whole description for a node with this version and size limit."""
    paths: dict[str, Part] = {}
    for method, path, described in [*_operations(), *(each for feature in features for each in feature.operations)]:
        paths.setdefault(path, {})[method] = described
    return {
        "openapi": "3.1.0",
        "info": {"title": "OneValue", "version": version, "description": ABOUT, "license": {"name": "MIT"}},
        "paths": paths,
        "components": {
            "schemas": schemas(value_size_max, features),
            "responses": errors(),
            "headers": {"ETag": {"required": True, "schema": {"type": "string", "pattern": '^"[^"]+"$'}}},
            "securitySchemes": {"bearer": {"type": "http", "scheme": "bearer"}},
        },
        "security": [{"bearer": []}, {}],
    }


def operation(
    route: str,
    name: str,
    summary: str,
    done: Part,
    failures: Sequence[int] = (),
    *,
    parameters: Sequence[str] = (),
    body: str | None = None,
    others: Mapping[int, Part] | None = None,
) -> Operation:
    """Return an operation, adding the responses that its method, path and parameters imply.

    Args:
        name: the operationId.
        done: the response for status 200.
        failures: the error statuses specific to this operation.
        parameters: the names of non-path parameters. With If-None-Match, responses have an ETag.
        body: the name of the request body's schema.
        others: responses that replace the default for their status.
    """
    method, path = route.split()
    reads, under_v1 = method == "GET", path.startswith("/v1/")
    etag: Part = {"headers": {"ETag": ref("ETag", "headers")}} if "If-None-Match" in parameters else {}
    needs_token = need_of(method.encode(), path.encode()) is not Need.NOTHING
    of_writes = () if reads else (403, 415) if under_v1 else (403,)
    statuses = {*ANYWHERE, *failures, *of_writes, *([401] if needs_token else [])}
    responses = {status: ref(f"{'Problem' if under_v1 else 'Text'}{status}", "responses") for status in statuses}
    responses |= {200: {**done, **etag}, **(others or {})}
    if etag and reads:
        responses |= {304: {"description": "not modified", **etag}, 412: ref("Problem412", "responses")}
    described: Part = {"operationId": name, "summary": summary}
    described["parameters"] = [_parameter(each) for each in (*re.findall(r"{(\w+)}", path), *parameters)]
    if body is not None:
        types = [*([MERGE_PATCH] if body == "Patch" else []), "application/json"]
        described["requestBody"] = {"required": True, "content": {each: {"schema": ref(body)} for each in types}}
    described["responses"] = {str(status): responses[status] for status in sorted(responses)}
    return method.lower(), path, described if needs_token else {**described, "security": []}


def _parameter(name: str) -> Part:
    place, schema, text = PARAMETERS[name]
    return {"name": name, "in": place, "required": place == "path", "description": text, "schema": schema}


def _operations() -> list[Operation]:
    refused, late = (
        answer(why, ref("KeysProblem"), "application/problem+json")
        for why in ("a member refused, or has failed and would miss the change", "some members did not reply in time")
    )
    keys, keys_failed = answer("the members' replies", ref("KeysResult")), {409: refused, 504: late}
    return [
        operation("GET /get", "getValue", "Read the value as JSON", text_answer("the value")),
        operation(
            "GET /set/{newVal}",
            "setValue",
            "Write an integer; the response echoes it once it is on disk",
            text_answer("the value that was written"),
            (403, 404, 409, 413, 422, 503, 504),
            parameters=CREDIT,
        ),
        operation(
            "GET /notify/{curVal}/{curGeneration}",
            "pushValue",
            "Push a state, as the original Go program does",
            answer("this node's state, and whether the push changed it", ref("Pushed")),
            (403, 404),
            parameters=("notifier",),
        ),
        operation(
            "POST /notify",
            "exchangeStates",
            "Exchange states with another node",
            answer("the state of this node", ref("StatementAnswer")),
            parameters=("notifier", NONCE_HEADER, SIGNATURE_HEADER),
            body="Statement",
        ),
        operation(
            "POST /strict",
            "decide",
            "Run a consensus step of a strict cluster with another node",
            answer("this node's vote", OBJECT),
            (404, 503),
            parameters=(NONCE_HEADER, SIGNATURE_HEADER),
            body="StrictCall",
        ),
        operation(
            "GET /v1/value",
            "readValue",
            "Read the state: the value, its generation, where and when it was written",
            answer("the state", ref("HeldState")),
            (409, 503, 504),
            parameters=("If-Match", "If-None-Match", "wait", "min_generation", "max_stale", "consistent"),
        ),
        operation(
            "PUT /v1/value",
            "writeValue",
            "Write the value; responds once it is on disk on this node, or on as many as `ack` requires",
            answer("the state that was written", ref("WrittenState")),
            (409, 412, 422, 503, 504),
            parameters=("If-Match", "If-None-Match", "ack", "timeout", "force", "for", *CREDIT),
            body="Value",
        ),
        operation(
            "PATCH /v1/value",
            "patchValue",
            "Change keys with a JSON Merge Patch (RFC 7396); null removes a key",
            answer("the state that was written", ref("WrittenState")),
            (409, 412, 422, 503, 504),
            parameters=("If-Match", "If-None-Match", "ack", "timeout", "force", "for", *CREDIT),
            body="Patch",
        ),
        *(
            operation(
                f"{method} /v1/value/dry-run",
                f"dryRun{body}",
                f"Validate a {method} of /v1/value, and write nothing",
                answer("the value that the write would produce", ref("DryRun")),
                (409, 412, 422),
                parameters=("If-Match", "If-None-Match", "force", "for", *CREDIT),
                body=body,
            )
            for method, body in (("PUT", "Value"), ("PATCH", "Patch"))
        ),
        operation(
            "GET /v1/value.json",
            "readBareValue",
            "Read the bare value, or one key. The ETag depends only on the content, not on the generation",
            answer("the value", ref("Value")),
            (404,),
            parameters=("pointer", "If-Match", "If-None-Match"),
        ),
        operation(
            "GET /v1/undo",
            "proposeUndo",
            "Preview the undo of a write",
            answer("the value to write, and where it comes from", ref("Undo")),
            (404, 409, 503),
            parameters=("tag",),
        ),
        operation(
            "POST /v1/undo",
            "undo",
            "Undo a write, and recreate the TTLs that it ended. Send the tag of the preview's `current` in If-Match",
            answer("the state that was written", ref("WrittenState")),
            (404, 409, 412, 503, 504),
            parameters=("If-Match", "ack", "timeout", *CREDIT),
            body="UndoRequest",
        ),
        operation(
            "POST /v1/dismiss",
            "dismissConflicts",
            "Dismiss the conflicts of a key, or all of them, on every host",
            answer("what was dismissed", ref("Dismissed")),
            (409, 503, 504),
            parameters=CREDIT,
            body="Dismissal",
        ),
        operation(
            "GET /v1/watch",
            "watchValue",
            "Watch the value: the state, then each change, as server-sent events",
            answer(
                "events: `id` is the tag, `data` the state",
                {**TEXT, "x-events": {"message": both(ref("NodeState"), {}, {"founded": SECONDS}), "rebuilt": OBJECT}},
                "text/event-stream",
            ),
            (503,),
            parameters=("Last-Event-ID", "OneValue-Held", "files", "local"),
        ),
        operation(
            "GET /v1/history",
            "readHistory",
            "List the states that this node has accepted, newest first",
            answer("the newest states", ref("History")),
            (503,),
            parameters=("limit",),
        ),
        operation(
            "GET /v1/members",
            "listMembers",
            "List the members, with round trips",
            answer("the members, by name", ref("Members")),
            (404,),
            parameters=("rtt_from",),
        ),
        operation(
            "GET /v1/fleet",
            "tellFleet",
            "Poll all hosts, and report the fleet's health",
            answer("the hosts, unhealthy ones first", ref("Fleet")),
            parameters=("within", "programs"),
        ),
        operation(
            "POST /v1/heartbeat",
            "reportHeartbeat",
            "Confirm the state that a stream delivered (`tag`), or report a watcher's progress (`program`, `state`)",
            answer("an object; after a receipt, `pause_s` is the time to wait before the next", OBJECT),
            (409,),
            body="Heartbeat",
        ),
        operation(
            "GET /v1/targets",
            "listTargets",
            "List the nodes as targets for Prometheus (http_sd_configs)",
            answer("the nodes, also failed ones", ref("Targets")),
        ),
        operation(
            "POST /v1/query",
            "query",
            "Send a query to the members; responds when all have replied, or on timeout",
            answer("the replies", ref("QueryResult")),
            (503,),
            body="Query",
        ),
        operation(
            "POST /v1/event",
            "sendEvent",
            "Send a user event to all members",
            answer("the event has been sent", record({"sent": TEXT})),
            body="Event",
        ),
        operation(
            "POST /v1/force-leave",
            "forceLeave",
            "Mark a failed member as left; with `prune`, forget it",
            answer("the members have been informed", record({"name": TEXT, "prune": FLAG})),
            (404, 409),
            body="ForceLeave",
        ),
        operation(
            "GET /v1/keys",
            "listKeys",
            "List the fingerprints of the members' keys; only for clients on this host",
            keys,
            (403, 503),
            others=keys_failed,
        ),
        operation(
            "POST /v1/keys/{action}",
            "changeKeys",
            "Install, use or remove a key on all members; only for clients on this host",
            keys,
            (404, 503),
            body="Key",
            others=keys_failed,
        ),
        operation("GET /v1/status", "readStatus", "Describe this node", answer("its status", ref("Status"))),
        operation(
            "GET /v1/openapi.json",
            "describe",
            "Read this description",
            answer("OpenAPI 3.1", record({"openapi": {"const": "3.1.0"}})),
            parameters=("If-None-Match",),
        ),
        operation("GET /healthz", "checkHealth", "Check that the process is alive", text_answer("ok")),
        operation(
            "GET /readyz",
            "checkReadiness",
            "Check that this node is ready; the response mentions disk problems",
            text_answer("ready"),
            others={503: text_answer("catching up, or stopping")},
        ),
    ]
