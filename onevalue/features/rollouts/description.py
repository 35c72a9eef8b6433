"""What the OpenAPI description says of rollouts."""

from onevalue.features.rollouts.routes import ETAG, ID
from onevalue.store.heartbeats import STATES
from onevalue.web.openapi.components import CREDIT, answer
from onevalue.web.openapi.document import operation
from onevalue.web.openapi.schemas import (
    FLAG,
    GENERATION,
    NAME,
    OBJECT,
    TEXT,
    Description,
    fields,
    listed,
    record,
    ref,
    words,
)


def description() -> Description:
    """Return the routes, their bodies, and the member of /v1/status."""
    rollout_id = {"type": "string", "pattern": ID, "description": "identifies the rollout; use a new one for each"}
    hosts = listed(NAME, minItems=1, description="names of hosts")
    written = answer("the state that was written", ref("WrittenState"))
    of_writes = ("If-Match", "If-None-Match", "ack", "timeout", *CREDIT)
    started = record({"time": {"type": "number"}, "generation": GENERATION, "origin": TEXT, "author": TEXT})
    return Description(
        operations=[
            operation(
                "PUT /v1/rollout",
                "beginStage",
                "Begin a stage of a rollout: programs on the hosts in `on` read `next`, all others the old value",
                written,
                (409, 412, 422, 503, 504),
                parameters=(*of_writes, "force"),
                body="Stage",
            ),
            operation(
                "PATCH /v1/rollout",
                "addRolloutHosts",
                "Begin the next stage of a rollout by adding hosts to it",
                written,
                (404, 409, 412, 503, 504),
                parameters=of_writes,
                body="RolloutHosts",
            ),
            operation(
                "POST /v1/rollout/promote",
                "promoteRollout",
                "Finish a rollout: its new value becomes the value of all hosts",
                written,
                (404, 409, 412, 503, 504),
                parameters=of_writes,
                body="RolloutId",
            ),
            operation(
                "DELETE /v1/rollout",
                "takeRolloutBack",
                "Take a rollout back: programs on all hosts read the old value again",
                written,
                (404, 409, 412, 503, 504),
                parameters=(*of_writes, "id"),
            ),
            operation(
                "POST /v1/applied",
                "reportApplied",
                "Say whether a program on this host works with the value. If the new value of a rollout fails, this"
                " node takes the rollout back",
                answer("the report, as the node keeps it", ref("Report")),
                body="Report",
            ),
            operation(
                "POST /v1/heartbeat",
                "reportHeartbeat",
                "Report every 10 s whether a program that watches the value makes progress",
                answer("an empty object", OBJECT),
                body="Heartbeat",
            ),
        ],
        schemas={
            "Heartbeat": fields({"id": NAME, "program": NAME, "state": words(STATES)}, {}),
            "Stage": fields(
                {"on": hosts, "next": OBJECT},
                {"id": rollout_id, "old": {**OBJECT, "description": "the value that `next` is based on; needs `id`"}},
            ),
            "RolloutHosts": fields({"id": rollout_id, "on": hosts}, {}),
            "RolloutId": fields({"id": rollout_id}, {}),
            "Report": fields(
                {
                    "etag": {"type": "string", "pattern": ETAG, "description": "the ETag of /v1/value.json"},
                    "ok": {**FLAG, "description": "whether the program works with this value"},
                },
                {"reason": {**TEXT, "description": "why not; the node keeps the beginning"}},
            ),
        },
        status={
            "rollout": record(
                {"on": listed(NAME)},
                {"id": rollout_id, "started": started},
                description="the rollout in progress, and the hosts that have its new value",
            ),
        },
    )
