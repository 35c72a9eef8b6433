"""The OpenAPI schemas of the web UI's routes."""

from onevalue.features.web_ui.preview_routes import ACTIONS
from onevalue.web.openapi.builders import (
    COUNT,
    FLAG,
    NAME,
    SECONDS,
    SECONDS_OR_NULL,
    TEXT,
    Description,
    Part,
    fields,
    listed,
    mapped,
    number,
    record,
    words,
)
from onevalue.web.openapi.schemas.fleet import hosts, shown, warnings
from onevalue.web.openapi.schemas.states import credit, dropped_raises, lost, stale_switches, temporary


def description() -> Description:
    change = fields(
        {"path": {**TEXT, "pattern": r"^\.[a-z]+$"}, "action": words(ACTIONS)},
        dict.fromkeys(("text", "base", "user"), TEXT),
    )
    end = fields({"path": {**TEXT, "pattern": r"^\.[a-z]+$"}}, {"timer": TEXT})
    return Description(schemas={**_events(), "KeyChange": change, "OverrideEnd": end})


def _events() -> Part:
    """Return the schemas of the events of `/v1/live`, each named after its event: `LiveHosts` for `hosts`."""
    difference = record(
        {"path": {**TEXT, "description": "such as .flags.checkout; a dot alone is the whole document"}},
        {"old": TEXT, "new": TEXT, "note": TEXT, "by": {**TEXT, "description": "the author, if not that of the state"}},
        description="a changed key, with an excerpt of its JSON before and after",
    )
    changes: Part = {
        "differences": listed(difference, description="the first ones"),
        "differences_count": {**COUNT, "description": "all of them"},
    }
    rollout = record(
        {
            "on": listed(NAME, description="nodes that have the new value"),
            "id": TEXT,
            "started": record({"time": {"type": "number"}, "generation": COUNT, "origin": TEXT, "author": TEXT}),
            **changes,
        },
        {
            "text": {**TEXT, "description": "the new value as JSON, unless it is large"},
            "replicas": {**COUNT, "description": "single replicas that have the new value, if any"},
        },
        description="only during a rollout",
    )
    faulty = listed(COUNT, description="indexes in `programs.lacking` of those with a known fault")
    ended = listed(COUNT, description="indexes in `programs.lacking` of those that closed their own streams")
    links = {**mapped(TEXT), "description": "URLs of the web UI of other nodes that pass TLS, by node name"}
    step = {**TEXT, "description": "what the write did to a rollout, such as: on 2 hosts"}
    state: Part = {
        **shown(),
        **changes,
        "spread_s": {**SECONDS_OR_NULL, "description": "replication time from the first node to the last, if measured"},
    }
    event = record({"time": SECONDS, **dict.fromkeys(("kind", "text"), TEXT), "times": number(1)})
    return {
        "LiveAccess": record(
            {"write": FLAG, "signed_in": FLAG, "author": {**TEXT, "description": "the name or comment of the token"}},
            {"scope": record(dict.fromkeys(("write", "rollout"), listed(listed(TEXT))))},
            description="what the token of the client allows; sent once",
        ),
        "LiveState": record(
            {
                **shown(),
                "has_keys": FLAG,
                "lost": lost({**TEXT}),
                "temporary": temporary({**TEXT}),
                "dropped_raises": dropped_raises(),
                "left_off": stale_switches(),
            },
            {
                **credit(),
                "text": {**TEXT, "description": "the document without `$rollout` as JSON, unless it is large"},
                "rollout": rollout,
            },
        ),
        "LiveHosts": record(
            {**hosts(), "generation": COUNT},
            {"faulty_programs": faulty, "ended_programs": ended, "lacks_majority": FLAG, "links": links, **warnings()},
        ),
        "LiveHistory": record(
            {"states": listed(record(state, {**credit(), "rollout": step})), "events": listed(event)}
        ),
    }
