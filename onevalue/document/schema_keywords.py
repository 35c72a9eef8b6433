"""Find the words in a JSON Schema that check nothing, and say which ones are meant.

Readers of schemas skip what they do not know. So `maxium` would let each number pass, and nobody would notice.
"""

import json
from collections.abc import Iterator
from difflib import get_close_matches
from itertools import islice
from typing import Any, Final

from onevalue.document.paths import Path, path_text
from onevalue.document.values import NAME_SHOWN_MAX

WARNINGS_MAX = 5
"""Words that are named at once."""

_ALIKE_MIN = 0.75

_WITH_SCHEMA = (
    *("items", "additionalItems", "unevaluatedItems", "contains", "additionalProperties", "unevaluatedProperties"),
    *("propertyNames", "contentSchema", "not", "if", "then", "else"),
)
_WITH_SCHEMAS = ("allOf", "anyOf", "oneOf", "prefixItems", "items")
_BY_NAME = ("properties", "patternProperties", "dependentSchemas", "dependencies", "$defs", "definitions")
_DEMANDS = (
    *("type", "enum", "const", "required", "dependentRequired", "uniqueItems", "pattern", "format"),
    *("multipleOf", "maximum", "exclusiveMaximum", "minimum", "exclusiveMinimum", "maxLength", "minLength"),
    *("maxItems", "minItems", "maxContains", "minContains", "maxProperties", "minProperties"),
)
_PLACES = (
    *("$schema", "$id", "id", "$ref", "$anchor", "$dynamicRef", "$dynamicAnchor", "$recursiveRef", "$recursiveAnchor"),
    *("$vocabulary", "$comment", "title", "description", "default", "examples", "deprecated", "readOnly", "writeOnly"),
    *("contentEncoding", "contentMediaType"),
)
_WORDS: Final = {*_WITH_SCHEMA, *_WITH_SCHEMAS, *_BY_NAME, *_DEMANDS, *_PLACES}

_MEANT: Final = {
    "max": "maximum",
    "min": "minimum",
    "regex": "pattern",
    "values": "enum",
    "ref": "$ref",
    "example": "examples",
    "length": "minLength or maxLength",
    "nullable": '"type": ["string", "null"]',
}
"""What is called otherwise elsewhere, as in OpenAPI."""

_NOTE = "x-"  # begins what is written for people, or for other programs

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


def idle_words(schema: object) -> list[str]:
    """Return a sentence for each of the first words of a schema that check nothing; [] for most schemas."""
    if not isinstance(schema, dict):
        return []
    if schema and not any(name in _WORDS or name.startswith(_NOTE) for name in schema):
        return ['it has no word of JSON Schema, so it checks nothing. The parts of the value belong into "properties"']
    return list(islice(_idle(schema, ()), WARNINGS_MAX))


def _idle(schema: Any, path: Path) -> Iterator[str]:
    if not isinstance(schema, dict):
        return
    for name, each in schema.items():
        place = (*path, name)
        if name not in _WORDS and not name.startswith(_NOTE):
            yield f"{path_text(place)} checks nothing, as JSON Schema has no such word. {_instead(name)}"
        if name in _WITH_SCHEMA:
            yield from _idle(each, place)
        if name in _WITH_SCHEMAS and isinstance(each, list):
            for number, one in enumerate(each):
                yield from _idle(one, (*place, str(number)))
        if name in _BY_NAME and isinstance(each, dict):
            for inner, one in each.items():
                yield from _idle(one, (*place, inner))


def _instead(name: str) -> str:
    if meant := _MEANT.get(name):
        return f"Write {meant}"
    small = {each.lower(): each for each in _WORDS}
    close = get_close_matches(name.lower(), small, 1, _ALIKE_MIN)
    return f"Write {small[close[0]]}" if close else f"If it is a note, call it {_NOTE}{name}"


def no_type(given: object) -> str:
    """Return what is wrong with what stands behind "type", and what to write: `"int" is no type: write "integer"`."""
    names = given if isinstance(given, list) else [given]
    wrong = next((each for each in names if each not in _TYPES), None)
    if not isinstance(wrong, str):
        return f"a type is one of {', '.join(_TYPES)}, or a list of some of them"
    small = wrong.strip().lower()
    if small == "any":
        return '"any" is no type: leave "type" out'
    close = get_close_matches(small, _TYPES, 1, _ALIKE_MIN)
    meant = _TYPES_ELSEWHERE.get(small) or next(iter(close), None)
    return f"{_shown(wrong)} is no type: write {_shown(meant) if meant else 'one of ' + ', '.join(_TYPES)}"


def _shown(word: str) -> str:
    return json.dumps(word[:NAME_SHOWN_MAX], ensure_ascii=False)
