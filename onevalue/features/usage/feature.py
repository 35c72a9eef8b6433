"""The feature that records what programs check. It is always enabled."""

from onevalue.common.usage_report import (
    ATTRIBUTE_LENGTH_MAX,
    ATTRIBUTES_MAX,
    NAME_LENGTH_MAX,
    USAGE_PATH,
    WantedType,
)
from onevalue.features.usage import sharing
from onevalue.features.usage.notes import subjects_of, usage_notes
from onevalue.features.usage.routes import UsageRoutes, listed_unknown
from onevalue.features.usage.service import UsageService
from onevalue.flags.findings import Finding
from onevalue.flags.review import Review
from onevalue.node.assembly import Parts
from onevalue.node.config import NodeConfig
from onevalue.node.feature import Feature
from onevalue.node.world import World
from onevalue.replication.signing import NONCE_HEADER, SIGNATURE_HEADER
from onevalue.web.extension import HttpParts
from onevalue.web.openapi.builders import (
    COUNT,
    FLAG,
    OBJECT,
    TEXT,
    Description,
    Part,
    listed,
    mapped,
    record,
    ref,
    words,
)
from onevalue.web.openapi.components import response
from onevalue.web.router import Level, Route


def feature(config: NodeConfig, world: World, parts: Parts) -> Feature:
    service = UsageService(config, world, parts)

    def notes(review: Review) -> list[Finding]:
        usage = service.usage()
        if usage.is_shared and not usage.reporting:
            return []  # without working out the change's effects
        return usage_notes(usage, subjects_of(review))

    def status() -> dict[str, object]:
        unknown = listed_unknown(service.usage())
        return {"unknown_flags": unknown} if unknown else {}

    parts.annotators.append(notes)
    return Feature(
        services=[service],
        routes=lambda _, http: _routes(UsageRoutes(world.reactor, service), http),
        calls={sharing.PATH: service.sharing.serve},
        description=_description,
        status=status,
    )


def _routes(handlers: UsageRoutes, http: HttpParts) -> list[Route]:
    names = {"name": "name", "in": "query", "description": "list only the checks of this name", "schema": listed(TEXT)}
    key = {"name": "key", "in": "query", "description": "one key, such as .shop.nav", "schema": TEXT}
    return [
        Route(
            f"POST {USAGE_PATH}",
            Level.READ,
            handlers.report,
            "reportUsage",
            "Report which flags a program evaluates",
            response("an empty object", OBJECT),
            body="UsageReport",
        ),
        Route(
            f"GET {USAGE_PATH}",
            Level.READ,
            handlers.read,
            "readUsage",
            "Read which flags each application has evaluated, and which readers do not report",
            response("the records of all applications", ref("Usage")),
            parameters=(names,),
        ),
        Route(
            "GET /v1/page/usage",
            Level.READ,
            handlers.read_for_page,
            "readUsageForPage",
            "Internal: read the last check of each key, or the notes about one key",
            response("what the page shows", OBJECT),
            parameters=(key,),
        ),
        Route(
            f"POST {sharing.PATH}",
            Level.OPEN,
            http.receive_call,
            "shareUsage",
            "Internal: send another node the records of checks that have changed",
            response("a batch of records", OBJECT),
            (503,),
            parameters=(NONCE_HEADER, SIGNATURE_HEADER),
        ),
    ]


def _description() -> Description:
    names = listed({**TEXT, "maxLength": NAME_LENGTH_MAX})
    attributes = listed({**TEXT, "maxLength": ATTRIBUTE_LENGTH_MAX}, maxItems=ATTRIBUTES_MAX + 1)
    entry = record(
        {"names": names},
        _nullable({"type": words(WantedType), "default": FLAG, "attributes": attributes, "unselected": FLAG}),
    )
    report = record(
        {"program": {**TEXT, "minLength": 1}},
        _nullable(
            {
                "select": TEXT,
                "checks": listed(entry),
                "missing_in": names,
                "partial": FLAG,
                "connected_s": COUNT,
                "ended": TEXT,
            }
        ),
    )
    ages = mapped(COUNT, description="seconds since each was last reported or seen")
    application = record(
        {
            "program": TEXT,
            "select": TEXT,
            "ages_s": ages,
            "checks": listed(record({"names": names, "ages_s": ages, "connected_s": mapped(COUNT)})),
            "missing_in": ages,
            "unknown": ages,
            "running_s": {**COUNT, "type": ["integer", "null"]},
        }
    )
    usage = record(
        {"recorded_s": COUNT, "shared": FLAG, "missing_nodes": listed(TEXT), "applications": listed(application)}
    )
    unknown = listed(
        record({"name": TEXT, "programs": listed(TEXT), "age_s": COUNT}),
        description="the missing flags that programs check, if any",
    )
    return Description(schemas={"UsageReport": report, "Usage": usage}, status={"unknown_flags": unknown})


def _nullable(schemas: Part) -> Part:
    return {name: {"anyOf": [schema, {"type": "null"}]} for name, schema in schemas.items()}
