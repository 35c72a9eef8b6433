"""The functions and basic types from which the schemas and responses of the OpenAPI description are built."""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from onevalue.common.types import GENERATION_MAX
from onevalue.document.values import VALUE_MAX, VALUE_MIN

type Part = dict[str, Any]  # a piece of the description, as JSON


@dataclass(frozen=True, kw_only=True)
class Description:
    """What a feature adds to /v1/openapi.json: named schemas, and optional fields of /v1/status."""

    schemas: Part = field(default_factory=dict)
    status: Part = field(default_factory=dict)


def ref(name: str, kind: str = "schemas") -> Part:
    return {"$ref": f"#/components/{kind}/{name}"}


def number(low: float, high: float | None = None, kind: str = "integer", **more: object) -> Part:
    """Return the schema of a number from `low` to `high`. Keyword arguments are added to the schema."""
    return {"type": kind, "minimum": low, **({} if high is None else {"maximum": high}), **more}


def words(found: Iterable[str]) -> Part:
    """Return the schema of a string enumeration."""
    return {"type": "string", "enum": list(found)}


def described(schema: Part, text: str) -> Part:
    return {**schema, "description": text}


def listed(items: Part, **more: object) -> Part:
    return {"type": "array", "items": items, **more}


def mapped(values: Part, **more: object) -> Part:
    return {"type": "object", "additionalProperties": values, **more}


def record(properties: Part, optional: Part | None = None, **more: object) -> Part:
    """Return the schema of an object with required and optional properties."""
    every = {**properties, **(optional or {})}
    return {"type": "object", "required": list(properties), "properties": every, **more}


def fields(required: Part, optional: Part) -> Part:
    """Return the schema of the body of a request. Optional fields may be null, and unknown fields are refused."""
    nullable = {name: {**schema, "type": [schema["type"], "null"]} for name, schema in optional.items()}
    return record(required, nullable, additionalProperties=False)


def both(one: Part, properties: Part, optional: Part | None = None) -> Part:
    """Return a schema that extends the given one with more properties."""
    return {"allOf": [one, record(properties, optional)]}


def response(text: str, schema: Part, media_type: str = "application/json") -> Part:
    return {"description": text, "content": {media_type: {"schema": schema}}}


def text_response(text: str, media_type: str = "text/plain") -> Part:
    return response(text, TEXT, media_type)


TEXT: Part = {"type": "string"}
NAME: Part = {"type": "string", "minLength": 1}
FLAG: Part = {"type": "boolean"}
OBJECT: Part = {"type": "object"}
COUNT = number(0)
INTEGER = number(VALUE_MIN, VALUE_MAX)
GENERATION = number(0, GENERATION_MAX)
SECONDS = number(0, kind="number")
SECONDS_OR_NULL: Part = {"type": ["number", "null"], "minimum": 0}
TAG: Part = {"type": "string", "pattern": "^[0-9]+-[0-9a-f]{16}$"}
BASE64: Part = {
    "type": "string",
    "contentEncoding": "base64",
    "pattern": "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$",
}

CREDIT = ("author", "message", "kind")  # the parameters that say who writes, and why
