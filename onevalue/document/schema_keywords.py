"""Find unknown keywords in a JSON Schema, and suggest the intended ones.

Validators ignore unknown keywords, so a typo such as `maxium` would silently allow every number.
"""

import json
from collections.abc import Iterator
from difflib import get_close_matches
from itertools import islice
from typing import Any, Final

from onevalue.document.paths import Path, path_text
from onevalue.document.values import NAME_SHOWN_MAX

WARNINGS_MAX = 5

_SIMILARITY_MIN = 0.75

_WITH_SCHEMA = (
    *("items", "additionalItems", "unevaluatedItems", "contains", "additionalProperties", "unevaluatedProperties"),
    *("propertyNames", "contentSchema", "not", "if", "then", "else"),
)
_WITH_SCHEMAS = ("allOf", "anyOf", "oneOf", "prefixItems", "items")
_BY_NAME = ("properties", "patternProperties", "dependentSchemas", "dependencies", "$defs", "definitions")
_ASSERTIONS = (
    *("type", "enum", "const", "required", "dependentRequired", "uniqueItems", "pattern", "format"),
    *("multipleOf", "maximum", "exclusiveMaximum", "minimum", "exclusiveMinimum", "maxLength", "minLength"),
    *("maxItems", "minItems", "maxContains", "minContains", "maxProperties", "minProperties"),
)
_ANNOTATIONS = (
    *("$schema", "$id", "id", "$ref", "$anchor", "$dynamicRef", "$dynamicAnchor", "$recursiveRef", "$recursiveAnchor"),
    *("$vocabulary", "$comment", "title", "description", "default", "examples", "deprecated", "readOnly", "writeOnly"),
    *("contentEncoding", "contentMediaType"),
)
_KEYWORDS: Final = {*_WITH_SCHEMA, *_WITH_SCHEMAS, *_BY_NAME, *_ASSERTIONS, *_ANNOTATIONS}

_EQUIVALENTS: Final = {
    "max": "maximum",
    "min": "minimum",
    "regex": "pattern",
    "values": "enum",
    "ref": "$ref",
    "example": "examples",
    "length": "minLength or maxLength",
    "nullable": '"type": ["string", "null"]',
}
"""Keywords from other dialects, such as OpenAPI, and their equivalents."""

_EXTENSION = "x-"  # prefix of annotations and extensions

_TYPES = ("null", "boolean", "integer", "number", "string", "array", "object")
_TYPES_ELSEWHERE: Final = {
    **dict.fromkeys(("int", "int32", "int64", "long", "uint"), "integer"),
    **dict.fromkeys(("float", "double", "decimal", "num"), "number"),
    **dict.fromkeys(("bool", "flag", "switch"), "boolean"),
    **dict.fromkeys(("str", "text"), "string"),
    **dict.fromkeys(("list", "tuple"), "array"),
    **dict.fromkeys(("dict", "map", "hash", "struct"), "object"),
    **dict.fromkeys(("none", "nil", "undefined"), "null"),
}


def unknown_keywords(schema: object) -> list[str]:
    """Return a warning for each unknown keyword in a schema, up to WARNINGS_MAX."""
    if not isinstance(schema, dict):
        return []
    if schema and not any(name in _KEYWORDS or name.startswith(_EXTENSION) for name in schema):
        return ['it has no JSON Schema keyword, so it validates nothing. List the keys under "properties"']
    return list(islice(_unknown(schema, ()), WARNINGS_MAX))


def _unknown(schema: Any, path: Path) -> Iterator[str]:
    if not isinstance(schema, dict):
        return
    for name, argument in schema.items():
        location = (*path, name)
        if name not in _KEYWORDS and not name.startswith(_EXTENSION):
            yield f"{path_text(location)} is ignored, because it is not a JSON Schema keyword. {_suggestion(name)}"
        if name in _WITH_SCHEMA:
            yield from _unknown(argument, location)
        if name in _WITH_SCHEMAS and isinstance(argument, list):
            for number, one in enumerate(argument):
                yield from _unknown(one, (*location, str(number)))
        if name in _BY_NAME and isinstance(argument, dict):
            for inner, one in argument.items():
                yield from _unknown(one, (*location, inner))


def _suggestion(name: str) -> str:
    if meant := _EQUIVALENTS.get(name):
        return f"Use {meant}"
    lower = {keyword.lower(): keyword for keyword in _KEYWORDS}
    close = get_close_matches(name.lower(), lower, 1, _SIMILARITY_MIN)
    if close:
        return f"Use {lower[close[0]]}"
    return f"If it is an annotation, name it {_EXTENSION}{name}"


def explain_invalid_type(given: object) -> str:
    names = given if isinstance(given, list) else [given]
    wrong = next((name for name in names if name not in _TYPES), None)
    if not isinstance(wrong, str):
        return f"a type must be one of {', '.join(_TYPES)}, or a list of these"
    lower = wrong.strip().lower()
    if lower == "any":
        return '"any" is not a type: omit "type"'
    close = get_close_matches(lower, _TYPES, 1, _SIMILARITY_MIN)
    meant = _TYPES_ELSEWHERE.get(lower) or next(iter(close), None)
    return f"{_shown(wrong)} is not a type: use {_shown(meant) if meant else 'one of ' + ', '.join(_TYPES)}"


def _shown(word: str) -> str:
    return json.dumps(word[:NAME_SHOWN_MAX], ensure_ascii=False)
