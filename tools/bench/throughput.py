"""Throughput of reads, flag evaluations and writes, compared with other servers.

Each figure is the median of three rounds, which alternate between the servers. The load generator shares the cores with
the server, so requests per CPU second show the cost of a request better than requests per second do. Consul serves the
same body from its KV store, and etcd by a serializable range request.
"""

import json
import time
from base64 import b64encode
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests.support.waiting import until
from tools.bench import peers
from tools.bench.documents import ALL_RULES, CUSTOMER, LARGE, SMALL, STAFF, describe, targeted_flags
from tools.bench.load import COUNTER, Load, Result, measure
from tools.bench.processes import TIMEOUT_S, Server, cluster
from tools.bench.tables import cell, table

FLAG = "checkout.new-payment-options.v000"
USER = {"targetingKey": f"user-{COUNTER}", "email": f"user-{COUNTER}@7.example", "plan": "free"}


def reads(directory: Path, *, quick: bool) -> str:
    """Reads of documents and of one key, compared with Consul, etcd and Go."""
    rows = []
    flag = json.dumps(json.loads(LARGE)["flags"][FLAG]).encode()
    workloads: Sequence[tuple[str, bytes, str, bytes, dict[str, bool]]] = (
        (describe(SMALL), SMALL, "", SMALL, {}),
        (describe(LARGE), LARGE, "", LARGE, {}),
        ("one flag of 400, by `?pointer=`", LARGE, f"?pointer=/flags/{FLAG}", flag, {}),
        ("60 flags, with a unique `traceparent`", SMALL, "", SMALL, {"trace": True}),
        ("60 flags, with `Connection: close`", SMALL, "", SMALL, {"close": True}),
    )
    if quick:
        workloads = workloads[-2:]
    with (
        cluster(1, directory) as [node],
        peers.consul(directory) as consul,
        peers.etcd(directory) as etcd,
        peers.go(directory) as go,
    ):
        for name, document, query, response, headers in workloads:
            node.request("PUT", "/v1/value", document)
            if consul:
                consul.request("PUT", "/v1/kv/key", response)
            if etcd:
                etcd.request("POST", "/v3/kv/put", _etcd_body(value=b64encode(response).decode()))
            loads = (
                Load(node, "GET", f"/v1/value.json{query}", **headers),
                Load(consul, "GET", "/v1/kv/key?raw", **headers),
                Load(etcd, "POST", "/v3/kv/range", _etcd_body(serializable=True), **headers),
            )
            ours, of_consul, of_etcd = map(_per_cpu_s, measure(loads, quick=quick))
            rows.append((name, ours, of_consul, of_etcd, None, _ratio(ours, of_consul, "Consul")))
        node.request("PUT", "/v1/value?force=true", b"42")
        ours, of_go = map(_per_cpu_s, measure([Load(node, "GET", "/get"), Load(go, "GET", "/get")], quick=quick))
        rows.append(("an integer, by `GET /get`", ours, None, None, of_go, _ratio(ours, of_go, "Go")))
    return table(("Reads per CPU second", "OneValue", "Consul", "etcd", "Go", "Ratio"), rows)


def flags(directory: Path, *, quick: bool) -> str:
    """Flag evaluations over OFREP, compared with a bare Klein route."""
    user = json.dumps({"context": USER}).encode()
    with cluster(1, directory, "--ofrep") as [node], peers.klein(directory) as klein:
        node.request("PUT", "/v1/value", ALL_RULES)
        if b"errorCode" in (response := node.request("POST", "/ofrep/v1/evaluate/flags", user)):
            raise RuntimeError(f"some flags cannot be evaluated: {response!r}")
        loads = (
            Load(node, "POST", "/ofrep/v1/evaluate/flags", user),
            Load(node, "POST", f"/ofrep/v1/evaluate/flags/{FLAG}", user),
            Load(klein, "GET", "/get"),
        )
        bulk, single, bare = map(_per_cpu_s, measure(loads, quick=quick))
        many = [(f"all of {count:,} flags with audiences", _bulk(node, count, quick=quick)) for count in (250, 5000)]
    rows = (
        *((label, per_cpu_s, None, None) for label, per_cpu_s in many),
        ("all of 60 flags with rules", bulk, None, None),
        ("one flag with a rule", single, bare, _ratio(single, bare, "Klein")),
    )
    return table(("OFREP requests per CPU second", "OneValue", "Bare Klein route", "Ratio"), rows)


def _bulk(node: Server, count: int, *, quick: bool) -> float:
    """Return the requests per CPU second for so many flags with audiences. wrk would leave too many unfinished."""
    document = {"flags": targeted_flags(count), "segments": {"staff": STAFF}}
    node.request("PUT", "/v1/value?force=true", json.dumps(document).encode())
    user = json.dumps({"context": USER | CUSTOMER}).encode()
    node.request("POST", "/ofrep/v1/evaluate/flags", user)  # the first request prepares the flags
    request_count = 10 if quick else 100
    before_s = node.cpu_s()
    for number in range(request_count):
        node.request("POST", "/ofrep/v1/evaluate/flags", user.replace(COUNTER.encode(), b"%d" % number))
    return request_count / (node.cpu_s() - before_s)


def writes(directory: Path, *, quick: bool) -> str:
    """Durable writes to one node and to three voters, compared with Consul and etcd."""
    rows = [*_writes(directory, 1, quick=quick), *_writes(directory, 3, quick=quick)]
    return table(("Durable writes per second (p99 in ms)", "OneValue", "Consul", "etcd", "Ratio"), rows)


def _writes(directory: Path, count: int, *, quick: bool) -> Iterator[tuple[object, ...]]:
    """Yield the rows for clusters of `count` servers. The peers always write one small key."""
    with (
        cluster(count, directory, strict=count > 1) as [node, *_],
        peers.consul(directory, count) as consul,
        peers.etcd(directory, count) as etcd,
    ):
        loads = (
            Load(node, "PUT", "/v1/value", COUNTER.encode()),
            Load(consul, "PUT", "/v1/kv/key", COUNTER.encode()),
            Load(etcd, "POST", "/v3/kv/put", _etcd_body(value=b64encode(b"42").decode())),
        )
        results = measure(loads, quick=quick)
        ratio = _ratio(results[0] and results[0].per_s, results[2] and results[2].per_s, "etcd")
        servers = "one node" if count == 1 else f"{count} voters"
        yield f"{servers}, `PUT` of an integer", *map(_rate_and_p99, results), ratio
        if count == 1:
            for document in (SMALL,) if quick else (SMALL, LARGE):
                result = _patches(node, document, quick=quick)
                yield f"{servers}, `PATCH` of one key in {describe(document)}", _rate_and_p99(result), None, None, None


def _patches(node: Server, document: bytes, *, quick: bool) -> Result | None:
    _write_each_flag(node, document)
    return measure([_patch_load(node)], quick=quick)[0]


def _patch_load(node: Server) -> Load:
    return Load(node, "PATCH", "/v1/value", f'{{"counter": {COUNTER}}}'.encode())


def _write_each_flag(node: Server, document: bytes) -> None:
    """Store a document as a year of edits would, so that each flag has a stamp of its own."""
    until(lambda: _is_unchanged(node), TIMEOUT_S, "the last writes of the previous load")
    node.request("PUT", "/v1/value?force=true", b'{"counter": 0}')
    for name, flag in json.loads(document)["flags"].items():
        node.request("PATCH", "/v1/value", json.dumps({"flags": {name: flag}}).encode())


def _is_unchanged(node: Server) -> bool:
    before = node.request("GET", "/v1/value.json")
    time.sleep(0.5)
    return node.request("GET", "/v1/value.json") == before


def _etcd_body(**fields: object) -> bytes:
    return json.dumps({"key": b64encode(b"key").decode(), **fields}).encode()


def _per_cpu_s(result: Result | None) -> float | None:
    return None if result is None else result.per_cpu_s


def _rate_and_p99(result: Result | None) -> str | None:
    return None if result is None else f"{cell(result.per_s)} ({cell(result.p99_ms)})"


def _ratio(ours: float | None, theirs: float | None, peer: str) -> str | None:
    return f"{ours / theirs:.2f} of {peer}" if ours and theirs else None
