"""The schemas of the fleet's health, its nodes and its programs."""

from onevalue.common.protocol.member_conditions import CONDITIONS
from onevalue.web.openapi.builders import (
    COUNT,
    FLAG,
    SECONDS_OR_NULL,
    TEXT,
    Part,
    described,
    listed,
    mapped,
    record,
    ref,
    words,
)
from onevalue.web.openapi.schemas.states import credit, naming

HEALTH: Part = record(
    {
        "level": {**words(("good", "wait", "bad")), "description": "wait: the problems may be transient"},
        "troubles": listed(
            record(
                {
                    "text": TEXT,
                    "mend": {**TEXT, "description": "what to do; empty if `text` says so, or if no action is needed"},
                    "here": {**FLAG, "description": "it concerns this node's host"},
                    "waits": {**FLAG, "description": "it may be transient"},
                }
            ),
            description="the worst first",
        ),
    },
    description="overall health",
)


def fleet_schemas() -> Part:
    return {"Fleet": record({**hosts(), "state": record(shown(), credit())}, warnings())}


def warnings() -> Part:
    return {"warnings": listed(record({"text": TEXT, "mend": TEXT}), description="most fail no health check")}


def shown() -> Part:
    """Return the properties of a state without its value."""
    return {**naming(), "tag": ref("Tag"), "size": {**COUNT, "description": "bytes of the value's JSON"}}


def hosts() -> Part:
    member: Part = {
        **dict.fromkeys(("name", "address"), TEXT),
        "http": {"type": ["string", "null"], "description": "URL of its page; null if the node announces none"},
        "tags": mapped(TEXT),
        "condition": {
            **words(CONDITIONS),
            "description": "; ".join(f"{word}: {meaning}" for word, meaning in CONDITIONS.items()),
        },
        "since": {
            "type": ["number", "null"],
            "description": "when it went down or left, seconds since 1970, if known",
        },
        "rtt_s": {**SECONDS_OR_NULL, "description": "estimated round trip from this node"},
    }
    few: Part = {
        "failed": {**TEXT, "description": "why a program on it could not apply the current value, if any"},
        "trouble": {**TEXT, "description": "its problem, such as a full disk, if any"},
        "version": {**TEXT, "description": "its OneValue version, if different from this node's"},
        "in_stage": {**FLAG, "description": "it is a canary of the rollout; missing without a rollout"},
    }
    headline = record(
        {
            "level": words(("good", "wait", "bad")),
            "text": {**TEXT, "description": "a sentence"},
            "more": {**TEXT, "description": "further sentences"},
        },
        description="a human-readable summary",
    )
    return {
        **dict.fromkeys(("name", "cluster", "version"), TEXT),
        "headline": headline,
        "health": HEALTH,
        "not_ready": {"type": ["string", "null"], "description": "why this node refuses writes"},
        "exposure": listed(TEXT, description="warnings about unprotected interfaces"),
        "expected": described(COUNT, "nodes that are up, down for under a day, or in --join; at least --cluster-size"),
        "asked": {**COUNT, "description": "nodes that are up; in a fleet of more than 100 only some of them"},
        "have": {**COUNT, "description": "those of them that are in sync with this node, or ahead of it"},
        "programs": _program_count(),
        "count": {**COUNT, "description": "the number of nodes; the list may be shorter"},
        "members": listed(record(member, few), description="unhealthy nodes first, then this node"),
    }


def _program_count() -> Part:
    lacking = record({**dict.fromkeys(("name", "address", "member", "why", "host"), TEXT), "pid": COUNT})
    sizes = dict.fromkeys(("replicas", "programs", "have"), COUNT)
    application = record({"name": TEXT, "selector": {"type": ["string", "null"]}, **sizes})
    return record(
        {
            "connected": described(COUNT, "programs with an open stream"),
            "have": described(COUNT, "connected programs that have the value"),
            "overdue": described(COUNT, "connected programs that are 5 s behind"),
            "disconnected": described(
                COUNT, "programs that closed their streams in the last 5 minutes, unless replaced"
            ),
            "missing": described(COUNT, "programs that have lost their streams"),
            "missing_have": described(COUNT, "missing programs that have the value"),
            "incomplete": listed(TEXT, description="the reasons why programs may be uncounted"),
            "applications": listed(application, description="up to 100"),
            "lacking": listed(lacking, description="up to 100; one without a name stands for a node's local programs"),
            "text": described(TEXT, "the summary that `onevalue status` prints; empty if no program is known"),
        }
    )
