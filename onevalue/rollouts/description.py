"""What the OpenAPI description says of rollouts."""

from onevalue.rollouts.routes import ETAG
from onevalue.store.heartbeats import STATES
from onevalue.web.feature import Description
from onevalue.web.openapi import operation
from onevalue.web.openapi_parts import CREDIT, answer
from onevalue.web.openapi_schemas import FLAG, NAME, OBJECT, TEXT, fields, listed, record, ref, words


def description() -> Description:
    """Return the routes, their bodies, and the member of /v1/status."""
    return Description(
        operations=[
            operation(
                "PUT /v1/rollout",
                "beginStage",
                "Begin a stage of a rollout: programs on the hosts in `on` read `next`, all others the old value",
                answer("the state that was written", ref("WrittenState")),
                (409, 412, 422, 503, 504),
                parameters=("If-Match", "If-None-Match", "ack", "timeout", "force", *CREDIT),
                body="Stage",
            ),
            operation(
                "DELETE /v1/rollout",
                "takeRolloutBack",
                "Take a rollout back: programs on all hosts read the old value again",
                answer("the state that was written", ref("WrittenState")),
                (404, 409, 412, 503, 504),
                parameters=("If-Match", "If-None-Match", "ack", "timeout", *CREDIT),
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
            "Stage": fields({"on": listed(NAME, minItems=1, description="names of hosts"), "next": OBJECT}, {}),
            "Report": fields(
                {
                    "etag": {"type": "string", "pattern": ETAG, "description": "the ETag of /v1/value.json"},
                    "ok": {**FLAG, "description": "whether the program works with this value"},
                },
                {"reason": {**TEXT, "description": "why not; the node keeps the beginning"}},
            ),
        },
        status={
            "rollout": record({"on": listed(NAME)}, description="the hosts that have the new value of a rollout"),
        },
    )
