"""The rollout routes, with their access levels and OpenAPI description."""

from onevalue.features.rollouts.fetching import PATH
from onevalue.features.rollouts.news import FETCHED_MEMBERS_MAX
from onevalue.features.rollouts.routes import ETAG, ID, RolloutRoutes
from onevalue.replication.signing import NONCE_HEADER, SIGNATURE_HEADER
from onevalue.web.extension import HttpParts
from onevalue.web.openapi.builders import (
    FLAG,
    GENERATION,
    NAME,
    OBJECT,
    SECONDS,
    TEXT,
    Description,
    fields,
    listed,
    mapped,
    record,
    ref,
)
from onevalue.web.openapi.components import CREDIT, response
from onevalue.web.router import Level, Route


def routes(handlers: RolloutRoutes, http: HttpParts) -> list[Route]:
    written = response("the state that was written", ref("WrittenState"))
    write_parameters = ("If-Match", "If-None-Match", "ack", "timeout", *CREDIT)
    replies = listed(record({"from": TEXT, "payload": TEXT}))
    return [
        Route(
            "PUT /v1/rollout",
            Level.SCOPED_WRITE,
            handlers.begin_stage,
            "beginStage",
            "Start a rollout stage: the nodes in `on` read `next`, and all others read the old value",
            written,
            (409, 412, 422, 503, 504),
            parameters=(*write_parameters, "force"),
            body="Stage",
        ),
        Route(
            "PUT /v1/rollout/dry-run",
            Level.SCOPED_WRITE,
            handlers.dry_run_stage,
            "dryRunStage",
            "Validate a PUT of /v1/rollout, and write nothing",
            response("the value that the stage's nodes would read", ref("DryRun")),
            (409, 412, 422),
            parameters=("If-Match", "If-None-Match", "force", *CREDIT),
            body="Stage",
        ),
        Route(
            "PATCH /v1/rollout",
            Level.SCOPED_WRITE,
            handlers.add_hosts,
            "addRolloutHosts",
            "Start the next stage of a rollout by adding nodes to it",
            written,
            (404, 409, 412, 503, 504),
            parameters=write_parameters,
            body="RolloutHosts",
        ),
        Route(
            "POST /v1/rollout/promote",
            Level.SCOPED_WRITE,
            handlers.promote,
            "promoteRollout",
            "Finish a rollout: its new value becomes the value of all nodes",
            written,
            (404, 409, 412, 503, 504),
            parameters=write_parameters,
            body="RolloutId",
        ),
        Route(
            "POST /v1/rollout/hosts",
            Level.SCOPED_WRITE,
            handlers.query_hosts,
            "queryRolloutHosts",
            "Query each node for its state and its programs' reports, as the query `onevalue` does",
            response("the replies", record({"answers": replies}, {"programs": replies})),
            (503,),
            body="RolloutQuery",
            body_required=False,
        ),
        Route(
            f"POST {PATH}",
            Level.OPEN,
            http.receive_call,
            "fetchStreams",
            "Internal: return the changes to this node's streams, for the judge of a rollout",
            response("a batch of changes", OBJECT),
            (503,),
            parameters=(NONCE_HEADER, SIGNATURE_HEADER),
        ),
        Route(
            "DELETE /v1/rollout",
            Level.SCOPED_WRITE,
            handlers.roll_back,
            "takeRolloutBack",
            "Roll back a rollout: all nodes read the old value again",
            written,
            (404, 409, 412, 503, 504),
            parameters=(*write_parameters, "id"),
        ),
        Route(
            "POST /v1/applied",
            Level.READ,
            handlers.applied,
            "reportApplied",
            "Report whether a program on this node works with the value. If a rollout's new value fails, this"
            " node rolls it back",
            response("the report as stored", ref("Report")),
            body="Report",
        ),
    ]


def description() -> Description:
    rollout_id = {"type": "string", "pattern": ID, "description": "identifies the rollout; use a new one for each"}
    hosts = listed(NAME, minItems=1, description="node names")
    canaries = listed(TEXT, description="the replicas that `onevalue rollout` has chosen; needs `id`")
    started = record({"time": {"type": "number"}, "generation": GENERATION, "origin": TEXT, "author": TEXT})
    return Description(
        schemas={
            "Stage": fields(
                {"on": hosts, "next": OBJECT},
                {
                    "id": rollout_id,
                    "old": {**OBJECT, "description": "the value that `next` is based on; needs `id`"},
                    "canaries": canaries,
                },
            ),
            "RolloutHosts": fields({"id": rollout_id, "on": hosts}, {"canaries": canaries}),
            "RolloutId": fields({"id": rollout_id}, {}),
            "RolloutQuery": fields(
                {},
                {
                    "id": rollout_id,
                    "every_s": {**SECONDS, "description": "also count the programs that have run the value this long"},
                    "within_s": {**SECONDS, "description": "only ask for the revisions of recently changed streams"},
                    "since": mapped(
                        GENERATION, maxProperties=FETCHED_MEMBERS_MAX, description="only fetch these nodes' streams"
                    ),
                },
            ),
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
                {"id": rollout_id, "started": started, "replicas": {"type": "integer", "minimum": 1}},
                description="the rollout in progress, and the nodes that have its new value",
            ),
        },
    )
