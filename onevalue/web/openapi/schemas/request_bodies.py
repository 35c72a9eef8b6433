"""The schemas of request bodies, apart from the document itself."""

from onevalue.common.membership.members import EVENT_NAME
from onevalue.common.protocol.limits import QUERY_TIME_MAX_S
from onevalue.gossip.serf.filters import FILTERS_MAX
from onevalue.gossip.serf.own_queries import RELAY_FACTOR_MAX
from onevalue.programs.reports.exec_progress import STATES
from onevalue.web.openapi.builders import (
    BASE64,
    FLAG,
    NAME,
    OBJECT,
    TEXT,
    Part,
    described,
    fields,
    listed,
    mapped,
    number,
    record,
    words,
)

KEY: Part = {**BASE64, "pattern": "^([A-Za-z0-9+/]{22}==|[A-Za-z0-9+/]{32}|[A-Za-z0-9+/]{43}=)$"}


def request_body_schemas() -> Part:
    dismissal = {
        "names": listed(TEXT, description="the path of a key; all keys if empty"),
        "program": {**NAME, "description": "clear the alarms about the programs with this name instead"},
    }
    etag = {"type": "string", "pattern": "^([0-9a-f]{16})?$"}
    last_run = {
        "etag": described(etag, "the ETag of the document of a watcher's last run, without quotes; empty before that"),
        "failure": described(TEXT, "why that run failed"),
    }
    kept = described(TEXT, "names the keys in which the program has newer writes than the state with that tag")
    progress = fields({"id": NAME, "program": NAME, "state": words(STATES)}, last_run)
    payload: Part = {"payload": TEXT, "payload_base64": BASE64}
    both_payloads = record({"payload": TEXT, "payload_base64": TEXT})
    relays: Part = {"relay_factor": number(0, RELAY_FACTOR_MAX)}
    question: Part = {
        **payload,
        "nodes": listed(TEXT, description="query only the members with these names"),
        "tags": mapped(
            TEXT, maxProperties=FILTERS_MAX, description="query only members whose tags match these RE2 expressions"
        ),
        "ack": FLAG,
        **relays,
        "timeout_s": {"type": "number", "exclusiveMinimum": 0, "maximum": QUERY_TIME_MAX_S},
    }
    event_name: Part = {**NAME, "not": {"const": EVENT_NAME}, "description": f"{EVENT_NAME} is reserved"}
    return {
        "Heartbeat": {"anyOf": [progress, fields({"id": NAME, "tag": NAME}, {**last_run, "kept": kept})]},
        "Query": {**fields({"name": NAME}, question), "not": both_payloads},
        "Patch": {**OBJECT, "description": "RFC 7396: the keys to change; null removes one"},
        "Event": {**fields({"name": event_name}, {**payload, "coalesce": FLAG}), "not": both_payloads},
        "Dismissal": {**fields({}, dismissal), "not": record({"names": listed(TEXT), "program": TEXT})},
        "UndoRequest": fields({}, {"tag": {**TEXT, "description": "the write to undo; the last change by default"}}),
        "HandOff": fields({"signed_state": TEXT}, {"stored_at": listed(TEXT)}),
        "ForceLeave": fields({"name": NAME}, {"prune": FLAG}),
        "Key": fields({"key": KEY}, {**relays, "force": FLAG}),
    }
