"""The OpenAPI schemas of the audit route."""

from onevalue.features.audit.coverage import Reason
from onevalue.features.audit.records import CURSOR, ID, LIMIT_DEFAULT, LIMIT_MAX, TIME_MAX_S, Event
from onevalue.web.openapi.builders import (
    COUNT,
    OBJECT,
    SECONDS,
    SECONDS_OR_NULL,
    TEXT,
    Description,
    Part,
    described,
    listed,
    number,
    record,
    ref,
    words,
)
from onevalue.web.openapi.components import PARAMETERS

_TIME = number(0, TIME_MAX_S, "number")

_EVENTS = """\
- `set`: the key was changed, created or removed, also by an undo.
- `unchanged`: the write named the key without changing it. It still wins against an earlier concurrent write.
- `override`, `extend`, `permanent`, `expire`: an override began, was renewed, was made permanent, or expired.
- `stage`, `promote`, `rollback`: a rollout gave the value to `hosts`, gave it to all nodes, or withdrew it.
- `dismiss`: the conflicts at or below the key were dismissed.
- `action`: a token was created or revoked. Only administrators see these entries.
- `unknown`: a write in a strict cluster whose previous value is not known.
- `lost`: a node of a strict cluster could not log some writes. In the audit file, it also marks pruned entries."""

_REASONS = """\
Why the response may lack that node's writes:

- `down`, `unreachable`: it has failed, or did not respond. Its entries return with it.
- `left`, `gone`: it is no longer in the cluster. Its log is in its data directory.
- `missing`: its log lacks some of its writes, because it lost its disk or was restored from a backup.
- `no_journal`: it runs with --no-journal, and was restarted.
- `no_key`: it requires a read token, but the cluster has no key, so it cannot tell nodes from other clients.
- `pruned`: it has reached its retention limit.

`gone`, `missing` and `no_journal` are reported only for writers that the responding node remembers."""

_PARAMETERS = {
    "path": ({**TEXT, "pattern": r"^(\.|$)"}, "only this key and those below it: .flags.checkout"),
    "author": (PARAMETERS["author"][1], "only this author; ann also matches ann@web1"),
    "event": (words(event.value for event in Event), "only entries with this event; action selects token changes"),
    "since": (_TIME, "only entries from this Unix time on"),
    "until": (_TIME, "only entries before this Unix time"),
    "limit": (number(1, LIMIT_MAX, default=LIMIT_DEFAULT), "maximum number of entries"),
    "cursor": ({**TEXT, "pattern": f"^({CURSOR.pattern})?$"}, "`next` of the previous response"),
    "after": ({**TEXT, "pattern": f"^({ID.pattern})?$"}, "an entry's id: list its node's later entries, oldest first"),
}


FILTERS = [
    {"name": name, "in": "query", "required": False, "description": text, "schema": schema}
    for name, (schema, text) in _PARAMETERS.items()
]

PAGE = record(
    {
        "entries": listed(ref("AuditEntry")),
        "next": {"type": ["string", "null"], "description": "the `cursor` of the next page, if any"},
        "gaps": listed(ref("AuditGap")),
        "newest": listed(TEXT, description="the id of each node's last entry, whatever the filters"),
        "logs": {**OBJECT, "description": "an id of each node's log. If it changes, read that node from the start"},
    },
    {
        "last_write": record(
            {"time": SECONDS, "generation": COUNT},
            description="if there are gaps, the last permanent write at or below `path`, even if no entry shows it",
        )
    },
)


def description() -> Description:
    return Description(schemas={"AuditEntry": _entry(), "AuditGap": _gap()})


def _entry() -> Part:
    sides: Part = {}
    for side, when in (("old", "before"), ("new", "after")):
        sides[side] = {"description": f"the value {when} the write; absent if there is none, or it is too long"}
        sides[f"{side}_text"] = {**TEXT, "description": f"the JSON of `{side}`, or an excerpt if it is too long"}
        sides[f"{side}_size"] = {**COUNT, "description": f"the full size in bytes, if `{side}_text` is an excerpt"}
    return record(
        {
            "id": TEXT,
            "time": SECONDS,
            "key": {**TEXT, "description": "a path, or the subject of an action"},
            "event": described(words(event.value for event in Event), _EVENTS),
            "author": TEXT,
            "host": TEXT,
            "message": TEXT,
            "tag": {**TEXT, "description": "the state that the write produced; empty for an action"},
        },
        {
            **sides,
            "ttl": SECONDS,
            "rollout": {**TEXT, "description": "the rollout's id"},
            "hosts": listed(TEXT, description="the first nodes of the stage"),
            "hosts_count": COUNT,
        },
    )


def _gap() -> Part:
    until = {**SECONDS_OR_NULL, "description": "the time of the last write that may be missing, if known"}
    reasons = described(words(reason.value for reason in Reason), _REASONS)
    return record({"host": TEXT, "reason": reasons, "until": until, "text": TEXT})
