"""The OpenAPI description of rollouts."""

from onevalue.features.rollouts.routes import ETAG, ID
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
)


def description() -> Description:
    """Return the OpenAPI description of the rollout routes, their request bodies, and `rollout` in /v1/status."""
    rollout_id = {"type": "string", "pattern": ID, "description": "identifies the rollout; use a new one for each"}
    hosts = listed(NAME, minItems=1, description="host names")
    written = answer("the state that was written", ref("WrittenState"))
    write_parameters = ("If-Match", "If-None-Match", "ack", "timeout", *CREDIT)
    started = record({"time": {"type": "number"}, "generation": GENERATION, "origin": TEXT, "author": TEXT})
    return Description(
        operations=[
            operation(
                "PUT /v1/rollout",
                "beginStage",
                "Start a rollout stage: the hosts in `on` read `next`, and all others read the old value",
                written,
                (409, 412, 422, 503, 504),
                parameters=(*write_parameters, "force"),
                body="Stage",
            ),
            operation(
                "PUT /v1/rollout/dry-run",
                "dryRunStage",
                "Validate a PUT of /v1/rollout, and write nothing",
                answer("the value that the stage's hosts would read", ref("DryRun")),
                (409, 412, 422),
                parameters=("If-Match", "If-None-Match", "force", *CREDIT),
                body="Stage",
            ),
            operation(
                "PATCH /v1/rollout",
                "addRolloutHosts",
                "Start the next stage of a rollout by adding hosts to it",
                written,
                (404, 409, 412, 503, 504),
                parameters=write_parameters,
                body="RolloutHosts",
            ),
            operation(
                "POST /v1/rollout/promote",
                "promoteRollout",
                "Finish a rollout: its new value becomes the value of all hosts",
                written,
                (404, 409, 412, 503, 504),
                parameters=write_parameters,
                body="RolloutId",
            ),
            operation(
                "POST /v1/rollout/hosts",
                "queryRolloutHosts",
                "Query each member for its state and its programs' reports, as the query `onevalue` does",
                answer("the replies", record({"answers": listed(record({"from": TEXT, "payload": TEXT}))})),
                (503,),
            ),
            operation(
                "DELETE /v1/rollout",
                "takeRolloutBack",
                "Roll back a rollout: all hosts read the old value again",
                written,
                (404, 409, 412, 503, 504),
                parameters=(*write_parameters, "id"),
            ),
            operation(
                "POST /v1/applied",
                "reportApplied",
                "Report whether a program on this host works with the value. If a rollout's new value fails, this"
                " node rolls it back",
                answer("the report as stored", ref("Report")),
                body="Report",
            ),
        ],
        schemas={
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
                {"reason": {**TEXT, "description": "the reason for a failure; truncated if long"}},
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
