"""The schemas of a state, its metadata and its history, and of the responses to writes."""

from onevalue.document.values import VALUE_DEPTH_MAX
from onevalue.store.state import AUTHOR_SIZE_MAX, MESSAGE_SIZE_MAX, ORIGIN_LENGTH_MAX
from onevalue.store.store import Source
from onevalue.web.openapi.builders import (
    COUNT,
    FLAG,
    GENERATION,
    OBJECT,
    SECONDS,
    SECONDS_OR_NULL,
    TAG,
    TEXT,
    Part,
    both,
    described,
    listed,
    number,
    record,
    ref,
    words,
)
from onevalue.web.openapi.schemas.findings import finding_schema

_BENEATH = "an override that this one covers. It shows again if its deadline is later, or if this one is ended"
_SOURCES = (
    "where the state came from. set: a client of this node; event: gossip; notify: a sync that another node"
    " started; anti-entropy: a sync that this node started; vote: the voters of a strict cluster; join: the"
    " initial sync; copy: a copied data directory"
)
_NODE = described(TEXT, "name of the responding node")
_GENERATION = (
    "the number of writes that led to the state. Concurrent writes can have the same generation, so a higher"
    " generation does not prove that a state has a particular write"
)


def state_schemas(value_size_max: int) -> Part:
    state: Part = {"value": ref("Value"), **naming()}
    return {
        "Value": {
            "description": f"Any JSON value, at most {value_size_max} bytes of JSON when it is written here and"
            f" {VALUE_DEPTH_MAX} deep; integers have 64 bits, other numbers 64 bits of floating point."
            " Duplicate keys and NaN are rejected. JavaScript rounds integers beyond 2^53, so write those as strings."
        },
        "BareState": record(state, credit()),
        "State": record({**state, "tag": ref("Tag")}, credit()),
        "Tag": {**TAG, "description": "the generation of a state and a hash of its value; also the ETag"},
        "NodeState": both(ref("State"), {"node": _NODE}),
        "HeldState": both(ref("NodeState"), {"last_contact_s": ref("LastContact")}),
        "LastContact": {
            **SECONDS_OR_NULL,
            "description": "seconds since the last contact with another node; null if there was none",
        },
        "Acks": record({"needed": number(1), "held": COUNT}, description="acknowledgements required, and received"),
        "WrittenState": record(
            {**naming(), "tag": ref("Tag"), "node": _NODE, "last_contact_s": ref("LastContact")},
            {
                "value": described(ref("Value"), "always present, unless the request has `Prefer: return=minimal`"),
                **credit(),
                "write_id": {**TEXT, "description": "opaque; pass it as `after_write` to read this write at any node"},
                "acks": ref("Acks"),
                "superseded_by": described(
                    ref("State"), "the winner, if part of the write has already lost to another"
                ),
                "timers": ref("TimerChanges"),
                "warnings": listed(TEXT, description="problems that clients would have with the value"),
                "notes": listed(TEXT, description="what only some setups would have a problem with"),
                "findings": listed(ref("Finding"), description="likely mistakes, also some that `warnings` lacks"),
            },
        ),
        "Undo": record(
            {
                "current": ref("State"),
                "undoes": {"$ref": "#/components/schemas/State", "description": "the write to undo"},
                "before": {"$ref": "#/components/schemas/State", "description": "the state before that write"},
                "value": {"$ref": "#/components/schemas/Value", "description": "what to write now"},
            },
            {
                "timers": ref("TimerChanges"),
                "revives": listed(
                    TEXT,
                    description="the flags that the undo may turn on, or give to more users; if huge, their groups",
                ),
            },
        ),
        "TimerChanges": listed(
            record(
                {
                    "path": {**TEXT, "description": "the key, such as .debug"},
                    "names": listed(TEXT, description="the path as a list"),
                    "change": words(("started", "extended", "shortened", "made_permanent", "ended")),
                },
                {
                    "until": {**SECONDS, "description": "the new deadline, in seconds since 1970"},
                    "for_s": SECONDS,
                    "replaces": _deadline("the override that the write ends before its deadline"),
                    "beneath": _deadline(_BENEATH),
                },
            ),
            description="the keys whose TTL the write changes",
        ),
        "DryRun": record(
            {"value": ref("Value"), "warnings": listed(TEXT), "findings": listed(ref("Finding")), "scope": OBJECT}
        ),
        "Finding": finding_schema(),
        "Dismissed": record(
            {**conflicts(), "dropped_raises": dropped_raises()},
            dict.fromkeys(("cleared", "refused", "unconfirmed"), listed(TEXT)),
        ),
        "History": record(
            {
                "history": listed(
                    both(
                        ref("State"),
                        {"source": described(words(source.value for source in Source), _SOURCES)},
                        {
                            "changes": listed(
                                record({"path": TEXT, **_change()}),
                                description="who changed each key, if not this state's own write",
                            )
                        },
                    )
                ),
                "history_max": number(0, description="number of states that the node keeps"),
            },
            {
                "truncated": {"const": True, "description": "older states did not fit the response"},
                "earlier": listed({"type": "object"}, description="internal: the other states, with `patches`"),
            },
        ),
    }


def naming() -> Part:
    """Return the schema properties of a state's metadata."""
    return {
        "generation": described(GENERATION, _GENERATION),
        "origin": {**TEXT, "maxLength": ORIGIN_LENGTH_MAX, "description": "the node where it was written"},
        "time": {"type": "number", "description": "when it was written there, seconds since 1970"},
    }


def credit() -> Part:
    return {
        "author": {**TEXT, "maxLength": AUTHOR_SIZE_MAX, "description": "who wrote it"},
        "message": {**TEXT, "maxLength": MESSAGE_SIZE_MAX, "description": "the reason for the change"},
    }


def _change() -> Part:
    return {
        "author": {**TEXT, "description": "empty if unknown"},
        "origin": {**TEXT, "description": "the node where it was written"},
        "time": {"type": "number", "description": "when, seconds since 1970"},
        "generation": {**COUNT, "description": "of the state that the write produced"},
    }


def conflicts() -> Part:
    merges = "tags of states whose merge may have overwritten changes that `lost` does not list"
    return {"lost": lost(ref("Value")), "possibly_lost": listed(TEXT, description=merges)}


def lost(value: Part) -> Part:
    return listed(
        record(
            {
                "path": {**TEXT, "description": "the key, such as .flags.checkout"},
                "names": listed(TEXT, description="the path as a list"),
                "removed": {**FLAG, "description": "the change was a deletion"},
                **_change(),
                "by": record(_change(), description="the write that won"),
            },
            {
                "value": {**value, "description": "the lost value; missing if it was removed, or not kept"},
                "stands": {**value, "description": "the current value; missing if the key does not exist"},
                "for_s": {**SECONDS, "description": "the TTL that the change had"},
                "hidden_until": {"type": "number", "description": "when the override that hides the change ends"},
                "id": {**TEXT, "description": "for `onevalue set --from-conflict`"},
                "diff": listed(TEXT, description="for people: from the lost to the current value, if one is long"),
                "command": {**TEXT, "description": "restores the change; empty if `restore` is"},
                "restore": listed(
                    record({"names": listed(TEXT)}, {"value": {**value, "description": "missing: remove the key"}}),
                    description="the keys to set to restore the change; empty if that is not possible or not safe",
                ),
            },
        ),
        description="conflicts: changes that a concurrent write to the same key overwrote or hides",
    )


def _deadline(description: str) -> Part:
    return record({"author": TEXT, "until": SECONDS}, description=description)


def temporary(value: Part) -> Part:
    return listed(
        record(
            {
                "path": {**TEXT, "description": "the key, such as .debug"},
                "names": listed(TEXT, description="the path as a list"),
                "until": {"type": "number", "description": "the deadline, in seconds since 1970 on this host's clock"},
                "for_s": {**SECONDS, "description": "the TTL"},
                "author": {**TEXT, "description": "who set it; empty if unknown"},
                "origin": {**TEXT, "description": "the node that accepted the write"},
            },
            {
                "back": {**value, "description": "the value after expiry; missing if the key will be removed"},
                "ramp_percent": {"type": "number", "description": "the current step of a ramp"},
                "timer": {**TEXT, "description": "identifies the write's TTL"},
                "beneath": _deadline(_BENEATH),
                "covered": {"type": "boolean", "description": "a newer override hides it, and expires first"},
                "routine": {"type": "boolean", "description": "it only adds a name to an audience or a segment"},
            },
        ),
        description="pending overrides, the next to expire first",
    )


def dropped_raises() -> Part:
    fields = {
        "path": {**TEXT, "description": "the flag, such as .shop.sale"},
        "names": listed(TEXT, description="the path as a list"),
        "time": {**TEXT, "description": "the step's key in the schedule"},
        "at": {"type": "number", "description": "that time, in seconds since 1970"},
    }
    return listed(record(fields), description="scheduled raises that did not happen, until someone writes the flag")


def stale_switches() -> Part:
    """Return the schema of the stale switches: booleans that were turned off days ago."""
    return listed(
        record(
            {
                "path": {**TEXT, "description": "the key, such as .checkout"},
                "names": listed(TEXT, description="the path as a list"),
                **_change(),
                "message": {**TEXT, "description": "why it was turned off; empty if the author did not say"},
            }
        ),
        description="keys that went from true to false 3 to 30 days ago, the newest change first",
    )
