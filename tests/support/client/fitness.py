"""What scripted nodes send to make a client move its stream."""

import json
from dataclasses import replace

from onevalue.common.protocol.fitness import FITNESS_HEADER, Fitness
from onevalue.web.watch.event_stream import event, named_event
from tests.support.client.scripted_node import state_json

GOOD = Fitness(can_write=True, has_majority=True, has_document=True, founded=5.0)
PARTITIONED = replace(GOOD, has_majority=False)
BLANK = Fitness(can_write=False, has_majority=None, has_document=False)

UNFIT = named_event("unfit", PARTITIONED.text.encode())
CURSORS = named_event("cursors", b'{"heartbeat_s": 5}')
RECEIPTS = named_event("receipts", b"s1")


def cursors_of(cluster_name):
    return named_event("cursors", json.dumps({"heartbeat_s": 5, "cluster_name": cluster_name}).encode())


def covering_state(generation, value):
    """Return a state of GOOD's cluster, with the claim that it has all writes of the request's cursor."""
    state = {**state_json(generation, value), "founded": GOOD.founded}
    return event(state["tag"], json.dumps(state).encode()) + named_event("cursor", b'{"changes": {}, "has_all": true}')


def fitness_response(fitness, status=200, body=""):
    """With None, respond as a proxy that removes the header."""
    header = "" if fitness is None else f"{FITNESS_HEADER}: {fitness.text}\r\n"
    return f"HTTP/1.1 {status} X\r\n{header}Content-Length: {len(body)}\r\nConnection: close\r\n\r\n{body}".encode()
