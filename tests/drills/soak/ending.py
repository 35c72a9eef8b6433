"""After the last fault: wait for the cluster to settle, act as its operator would, and record the final state."""

import json
import time
from contextlib import suppress
from http.client import HTTPException

from tests.drills.soak.checker import Fate, ending_violations, fates
from tests.drills.soak.document import initial_document, nested, release_keys, values_of, with_keys
from tests.drills.soak.evidence import Language, Outcome, Write

SETTLE_TIME_MAX_S = 180.0  # a member needs about a minute to notice that a program's host went silent
POLL_S = 2.0
RESPONSE_TIME_MAX_S = 20.0


def record_ending(cluster, watchers, browsers, evidence):
    """A wait that times out is not an error here: the checker reports what was last recorded."""
    first = cluster.members[0].node
    _poll(lambda: _record_nodes(cluster, evidence))
    try:
        evidence.note_losses(_call(first, "/v1/status"), time.monotonic())
        _rewrite_lost_keys(cluster.members[0], evidence)
        _call(first, "/v1/dismiss", "POST", {})
    except (OSError, HTTPException) as error:
        evidence.failures.append(f"{first.name} failed in the end: {error}")
    _poll(lambda: _record_programs(cluster, watchers, browsers, evidence))


def _poll(is_settled):
    deadline_s = time.monotonic() + SETTLE_TIME_MAX_S
    while time.monotonic() < deadline_s:
        with suppress(OSError, HTTPException):
            if is_settled():
                return
        time.sleep(POLL_S)


def _record_nodes(cluster, evidence):
    tags = set()
    for member in cluster.up():
        state = _call(member.node, "/v1/value")
        evidence.final[member.name] = values_of(evidence.initial, state["value"])
        tags.add(state["tag"])
    return len(tags) == 1


def _rewrite_lost_keys(member, evidence):
    """A program keeps a write that its member has lost, until the key is written again (guarantees.md)."""
    lost = {write.key for write, fate in fates(evidence).items() if fate is Fate.LOST_WITH_DISK}
    keys = {key: value for key, value in evidence.final_keys.items() if key in lost}
    for key, value in keys.items():
        evidence.repairs.append(Write(key, value, member.name, member.run, time.monotonic(), Outcome.UNKNOWN))
        _call(member.node, "/v1/value", "PATCH", nested({key: value}))


def _record_programs(cluster, watchers, browsers, evidence):
    node = cluster.members[0].node
    fleet = _call(node, "/v1/fleet?programs=true&within=3")
    evidence.final_count = fleet["programs"]
    evidence.final_alarms = [json.dumps(problem) for problem in fleet["health"]["troubles"]]
    for watcher in watchers:
        watcher.program.final = watcher.keys()
    browsers.poll_all()
    _record_documents(cluster, watchers, evidence)
    return not any(ending_violations(evidence))


def _record_documents(cluster, watchers, evidence):
    documents = {member.name: _call(member.node, "/v1/value")["value"] for member in cluster.up()}
    evidence.final_releases = values_of(release_keys(), documents[cluster.members[0].name])
    for watcher in watchers:
        if watcher.program.language is Language.PYTHON:  # a provider has no document
            documents[watcher.program.name] = watcher.document
    tried = [release.key for release in evidence.releases]
    released = {key: value for key, value in evidence.final_releases.items() if key in tried}
    expected = with_keys(initial_document(), evidence.final_keys | released)
    evidence.damaged = [name for name, document in documents.items() if document != expected]


def _call(node, path, method="GET", body=None):
    encoded = None if body is None else json.dumps(body).encode()
    response = node.request(method, path, encoded, RESPONSE_TIME_MAX_S)
    if response.status != 200:
        raise HTTPException(f"{method} {path}: {response.status} {response.text}")
    return response.json()
