"""The schemas of a node's status, and of the members, queries and encryption keys of its cluster."""

from onevalue.common.membership.members import Status
from onevalue.web.openapi.builders import (
    BASE64,
    COUNT,
    FLAG,
    OBJECT,
    SECONDS,
    SECONDS_OR_NULL,
    TEXT,
    Part,
    listed,
    mapped,
    number,
    record,
    ref,
    words,
)
from onevalue.web.openapi.schemas.fleet import HEALTH, warnings
from onevalue.web.openapi.schemas.states import conflicts, credit, dropped_raises, naming, stale_switches, temporary


def cluster_schemas(feature_fields: Part) -> Part:
    member: Part = {
        **dict.fromkeys(("name", "address"), TEXT),
        "port": number(0, 65535),
        "http": {"type": ["string", "null"], "description": "URL; null if the member announces none"},
        "status": words(status.value for status in Status),
        "suspect": FLAG,
        "tags": mapped(TEXT),
        "rtt_s": {**SECONDS_OR_NULL, "description": "estimated round trip from rtt_from; null if not known yet"},
    }
    status: Part = {
        **dict.fromkeys(("name", "version"), TEXT),
        "uptime_s": SECONDS,
        **dict.fromkeys(("ready", "learning"), FLAG),
        "not_ready": {"type": ["string", "null"], "description": "why this node refuses writes, disk problems aside"},
        "members": mapped(COUNT),
        "state": record(
            {**naming(), "tag": ref("Tag"), "value_size": COUNT},
            {"value": ref("Value"), **credit()},
            description="without the value if it is large",
        ),
        "changed": record(
            {**naming(), "tag": ref("Tag")},
            credit(),
            description="the write that changed the value last; later ones wrote the same value again",
        ),
        **conflicts(),
        "temporary": temporary(ref("Value")),
        "dropped_raises": dropped_raises(),
        "left_off": stale_switches(),
        "value_size_max": COUNT,
        "cluster_size": {"type": ["integer", "null"]},
        "strict": {
            "type": ["object", "null"],
            "description": "the voters of a strict cluster, and whether they are reachable",
        },
        "schema": {"type": ["object", "null"], "description": "the path, title and hash of --schema"},
        "value_file": {"type": ["object", "null"], "description": "the path, health and tag of --value-file"},
        **{
            name: {"type": ["object", "null"], "description": f"the address, clients and requests of --{name}"}
            for name in ("rpc", "redis", "flagd")
        },
        "last_contact_s": ref("LastContact"),
        "reactor": record(
            {"lag_s": SECONDS, "lag_max_s": SECONDS, "stalls": COUNT},
            description="reactor lag: current, the maximum of the last minute, and stalls of 0.25 s or more",
        ),
        **dict.fromkeys(("journal", "engine", "spread", "http"), OBJECT),
        "exposure": listed(TEXT),
        "health": HEALTH,
    }
    if_any = {
        **warnings(),
        "expiries": listed(
            record({"kind": TEXT, "subject": TEXT, "expires": {**SECONDS, "description": "Unix time"}}),
            description="the first of this node's certificates to expire, and of its connected programs' tokens",
        ),
    }
    reply = record({"from": TEXT, "payload_base64": BASE64}, {"payload": {**TEXT, "description": "if it is UTF-8"}})
    return {
        "Members": record({"rtt_from": TEXT, "members": listed(ref("Member"))}),
        "Member": record(member),
        "Targets": listed(record({"targets": listed(TEXT), "labels": mapped(TEXT)})),
        "Status": record(
            status,
            {**if_any, **feature_fields},
            description="for people; later versions may add fields",
        ),
        "QueryResult": record({"acks": listed(TEXT), "answers": listed(reply)}),
        "KeysResult": record(key_results()),
    }


def key_results() -> Part:
    return {
        "nodes": number(0, description="members that were alive at the start"),
        "answers": COUNT,
        "errors": number(0, description="members that refused"),
        "messages": mapped(TEXT, description="the members' messages, by name"),
        "keys": mapped(
            COUNT, description="number of members that have each key, by fingerprint; only when keys are listed"
        ),
        "primary_keys": mapped(COUNT, description="number of members that encrypt with each key"),
    }
