"""The schemas of the calls between nodes."""

from onevalue.replication.sync_messages import STATE_SENT_SIZE_MAX
from onevalue.store.state import ORIGIN_LENGTH_MAX
from onevalue.web.openapi.builders import (
    FLAG,
    NAME,
    OBJECT,
    SECONDS,
    TAG,
    TEXT,
    Part,
    both,
    mapped,
    record,
    ref,
    words,
)


def sync_message_schemas() -> Part:
    """Return the schemas of `/notify`, through which nodes exchange states."""
    held: Part = {
        "anyOf": [
            record({"state": both(ref("BareState"), {}, {"context": OBJECT})}),
            record({"tag": TAG}, {"digest": {**TEXT, "description": "a hash of the causal context"}}),
        ],
        "description": f"the tag alone if the value has more than {STATE_SENT_SIZE_MAX} bytes",
    }
    outcome: Part = {
        "changed": FLAG,
        "refused": {"type": ["string", "null"], "description": "why the state was refused"},
    }
    timing: Part = {
        "digests": mapped(TEXT),
        "selectors": {**mapped({"type": "integer"}), "description": "flagd's, with the last hour of their use"},
        "clock": {**SECONDS, "description": "the sender's wall clock, in seconds since 1970"},
        "remainders": {"type": "object", "additionalProperties": SECONDS, "description": "of pending TTLs, by id"},
    }
    sender: Part = {"name": {**NAME, "maxLength": ORIGIN_LENGTH_MAX}, "learning": FLAG}
    return {
        "StrictCall": record({"name": NAME, "do": words(("look", "prepare", "accept", "enter", "hand"))}),
        "Statement": record(
            sender, {"confirm": FLAG, "durable": FLAG, "before": TAG, "wants_write": FLAG, **timing}, **held
        ),
        "StatementAnswer": record(
            {**sender, **outcome},
            {"durable": FLAG, "before": {**OBJECT, **both(ref("BareState"), {}, {"context": OBJECT})}, **timing},
            **held,
        ),
        "Pushed": both(ref("BareState"), outcome),
    }
