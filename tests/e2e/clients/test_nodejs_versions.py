"""Our clients for Node.js and Python take the same states from a standby stream."""

import json
import subprocess
from itertools import product

from onevalue.client.responses import reading_of
from onevalue.client.streams.held_state import Held, has_all_writes, share_history
from tests.lab.node_provider import provider_command

SCRIPT = """
import { text } from "node:stream/consumers";
import { shareHistory, hasAllWrites } from "../dist/versions.js";

const pairs = JSON.parse(await text(process.stdin));
console.log(JSON.stringify(pairs.map((pair) => [shareHistory(...pair), hasAllWrites(...pair)])));
"""

WRITES = ({"@a": 10}, {"@a": 20}, {"@b": 15}, {"@a": 10, "@b": 15}, {"@a": 20, "@b": 30})
HISTORIES = ({"founded": 100.5}, {"founded": 200.5}, {"founded": 100.5, "epoch": 1}, {"founded": 100.5, "adopted": 12})


def states():
    for writes, history in product(WRITES, HISTORIES):
        generation = sum(writes.values())
        fields = {"value": {}, "generation": generation, "time": history["founded"] + generation, **history}
        cursor = {**writes, **history, "state": [generation, fields["time"], history["founded"], "shop"]}
        yield Held(reading_of(fields, f'"{generation}-{HISTORIES.index(history)}"'), cursor, {})


def test_both_clients_order_states_alike(tmp_path):
    pairs = [*product(states(), repeat=2)]
    script = tmp_path / "versions.mjs"
    script.write_text(SCRIPT)
    versions = [[{"tag": held.reading.tag, "cursor": held.cursor} for held in pair] for pair in pairs]
    output = subprocess.check_output(provider_command(script), input=json.dumps(versions), text=True)
    expected = [[share_history(*pair), has_all_writes(*pair)] for pair in pairs]
    assert {*map(tuple, expected)} == {*product([False, True], repeat=2)}
    assert json.loads(output) == expected
