"""A schema says which values clients may write: JSON Schema, as the library jsonschema-rs checks it.

    Schema(b'{"properties": {"percent": {"maximum": 100}}}').refusal({"percent": 250})

returns `.percent must be at most 100, not 250 (schema). onevalue set --force writes it all the same`.
"""

from contextlib import suppress
from typing import TYPE_CHECKING, Any

from onevalue.common.errors import ConfigError, RemoteProtocolError
from onevalue.common.escaping import ellipsized
from onevalue.common.packages import INSTALL_ALL
from onevalue.document.paths import Path, path_text
from onevalue.document.values import VALUE_DEPTH_MAX, Value, canonical, parse_json, tag_of
from onevalue.store.stage import plain, stage_of

if TYPE_CHECKING:
    from jsonschema_rs import ValidationError, Validator, ValidatorMap

    _Fault = tuple[Path, ValidationError]  # a part of the value, and what is wrong there

SCHEMA_SIZE_MAX = 1 << 20
"""Bytes of the text of a schema."""

FAULT_LENGTH_MAX = 300
"""Characters of a refusal that say what is wrong."""

SHOWN_LENGTH_MAX = 60
"""Characters of a value, or of a limit, in a refusal."""

_MUST = {
    "type": "be of type {}",
    "enum": "be {}",
    "const": "be {}",
    "maximum": "be at most {}",
    "minimum": "be at least {}",
    "exclusiveMaximum": "be below {}",
    "exclusiveMinimum": "be above {}",
    "multipleOf": "be a multiple of {}",
    "maxLength": "have at most {} characters",
    "minLength": "have at least {} characters",
    "maxItems": "have at most {} elements",
    "minItems": "have at least {} elements",
    "maxProperties": "have at most {} members",
    "minProperties": "have at least {} members",
    "pattern": "match {}",
}
"""What each keyword of a schema demands, with its limit."""

_DRAFT = "Leave it out, or write https://json-schema.org/draft/2020-12/schema"

_HINTS = {
    ("required", "type"): '. It stands beside "properties", and lists names: ["percent"]',
    ("items", "type"): ". For elements that differ, write prefixItems",
}
"""What to write where older drafts are different, by the word of the schema, and what it breaks."""


class Schema:
    """A schema that values must fit.

    Args:
        text: JSON. Without `$schema` it is of the draft 2020-12.
        path: the file that it is from, for people.

    Raises:
        ValueError: it is no schema that a node takes. The message continues a sentence that begins with the path.
        ConfigError: the library is not installed.

    Attributes:
        facts: what /v1/status shows: the path, the title, and a hash of the text.
        warnings: a sentence for each word in it that checks nothing, such as `maxium`.
    """

    def __init__(self, text: bytes, path: str = "") -> None:
        try:
            import jsonschema_rs  # noqa: PLC0415  # few nodes have a schema, and the library is no part of OneValue
        except ModuleNotFoundError as error:
            raise ConfigError(f"--schema: {error}. {INSTALL_ALL}") from None
        if len(text) > SCHEMA_SIZE_MAX:
            raise ValueError(f"has more than {SCHEMA_SIZE_MAX} bytes")
        try:
            document = parse_json(text)
        except RemoteProtocolError as error:
            raise ValueError(f"is no JSON Schema: {error}") from None
        if not isinstance(document, dict | bool):
            raise ValueError('is no JSON Schema: it must be an object, such as {"type": "object"}')  # noqa: TRY004  # a fault of the file
        settings: Any = {
            "offline": True,  # the library would fetch what `$ref` names
            "pattern_options": jsonschema_rs.RegexOptions(),  # the other engine can stall on one pattern
            "validate_formats": False,  # a remark for people, in the draft 2020-12
            "mask": "it",  # in place of the value, which may be long
        }
        self._error = jsonschema_rs.ValidationError
        try:
            self._validator = jsonschema_rs.validator_for(document, **settings)
        except jsonschema_rs.ValidationError as error:
            raise ValueError(_fault_of_schema(error)) from None
        self._parts: ValidatorMap | dict[str, Validator] = {}
        with suppress(jsonschema_rs.ValidationError):  # a reference may lead to what has moved
            self._parts = jsonschema_rs.validator_map_for(_without_lists_of_faults(document), **settings)
        from onevalue.document.schema_keywords import unknown_keywords  # noqa: PLC0415  # few nodes have a schema

        self.warnings = [
            f"{path or 'the schema'}: {ellipsized(each, FAULT_LENGTH_MAX)}" for each in unknown_keywords(document)
        ]
        title = document.get("title") if isinstance(document, dict) else None
        self.facts = {"path": path, "title": title if isinstance(title, str) else None, "hash": tag_of(text)}

    def refusal(self, value: Value) -> str | None:
        """Return why clients may not write a value; None if they may. In a rollout, the old and the new one count."""
        stage = stage_of(value)
        if stage is not None and not self._validator.is_valid(dict(stage.next)):
            return self._refusal_of(dict(stage.next))
        if self._validator.is_valid(plain(value)):
            return None
        return ("" if stage is None else "the value before the rollout: ") + self._refusal_of(plain(value))

    def _refusal_of(self, value: Value) -> str:
        return f"{ellipsized(self._why(value), FAULT_LENGTH_MAX)} (schema). onevalue set --force writes it all the same"

    def _why(self, value: Value) -> str:
        """Return what is wrong in a value that does not fit.

        Of alternatives, those count that fit the furthest: where null or an object may stand, an object with a wrong
        member is meant to be the object. Only one list of alternatives is followed into the next, so this ends soon.
        """
        fault = self._first_fault("#", value, ())
        if fault is None:
            return "the value does not fit"
        faults = [fault]
        for _ in range(VALUE_DEPTH_MAX):
            union = next((each for each in faults if _alternatives(each[1])), None)
            if union is None:
                return ", or ".join(_sentence(*each) for each in faults)
            path, error = union
            found = [self._first_fault(pointer, error.instance, path) for pointer in _alternatives(error)]
            faults = [each for each in found if each is not None]
            if len(faults) < len(found):
                break
            depth = max(len(path) for path, _ in faults)
            faults = [each for each in faults if len(each[0]) == depth]
        return f"{_where(path)} fits none of the alternatives in the schema, or too many"

    def _first_fault(self, pointer: str, value: Any, path: Path) -> "_Fault | None":
        """Return the first fault of the part at `path`, by the part of the schema at `pointer`; None if none is found.

        A part of the schema with an `$id` has no pointer.
        """
        part = self._parts.get(pointer)
        try:
            if part is not None:
                part.validate(value)
        except self._error as error:
            return (*path, *map(str, error.instance_path)), error
        return None


def _without_lists_of_faults(schema: Any) -> Any:
    """Return a schema by which the library finds the first fault of a value, and not all faults of all alternatives.

    If alternatives have alternatives in turn, there may be more faults than a node can list in a year. So they go into
    a `not` of a `not`, of which the library says only that it does not fit; `_alternatives` finds them there.
    """
    if isinstance(schema, list):
        return [*map(_without_lists_of_faults, schema)]
    if not isinstance(schema, dict):
        return schema
    # These two count what alternatives have seen, which a `not` does not tell.
    left_out = ("unevaluatedProperties", "unevaluatedItems")
    found = {name: _without_lists_of_faults(each) for name, each in schema.items() if name not in left_out}
    for name in ("anyOf", "oneOf"):
        if isinstance(found.get(name), list):  # else it is a member of the value that has this name
            others = found.get("allOf", [])
            hidden = {"not": {"not": {name: found.pop(name)}}}
            found["allOf"] = [*others, hidden] if isinstance(others, list) else others
    return found


def _alternatives(error: "ValidationError") -> list[str]:
    """Return where the schema has the alternatives of which none fits, or too many; [] if the error is another."""
    match error.kind.value if error.kind.name == "not" else None:
        case {"not": {"anyOf": [*schemas]}}:
            name = "anyOf"
        case {"not": {"oneOf": [*schemas]}}:
            name = "oneOf"
        case _:
            return []
    steps = [str(step).replace("~", "~0").replace("/", "~1") for step in error.schema_path]
    return [f"#/{'/'.join(steps)}/not/{name}/{index}" for index in range(len(schemas))]


def _sentence(path: Path, error: "ValidationError") -> str:
    """Return what is wrong, and where: `.percent must be at most 100, not 250`."""
    name, limit = error.kind.name, error.kind.value
    match name:
        case "required":
            return f"{path_text((*path, limit))} is missing"
        case "falseSchema":
            return f"{_where(path)} is not allowed"
        case "additionalProperties":
            return f"{path_text((*path, limit[0]))} is unknown"
        case _ if name in _MUST:
            return f"{_where(path)} must {_MUST[name].format(_limit(name, limit))}, not {_shown(error.instance)}"
        case _:
            return f"{_where(path)} does not fit `{name}`: {error.message}"


def _where(path: Path) -> str:
    return path_text(path) if path else "the value"


def _fault_of_schema(error: "ValidationError") -> str:
    """Return why the library does not take a schema, to continue a sentence that begins with the path."""
    path = tuple(map(str, error.instance_path))
    if path[-1:] == ("type",) and error.kind.name == "anyOf":
        from onevalue.document.schema_keywords import explain_invalid_type  # noqa: PLC0415  # few schemas are wrong

        return f"is no JSON Schema: {path_text(path)}: {explain_invalid_type(error.instance)}"
    if error.message.startswith("Unknown meta-schema"):
        draft = ellipsized(error.message.partition(": ")[2].partition(". Custom")[0], FAULT_LENGTH_MAX)
        return f"is of a draft that nodes do not know, by its $schema: {draft}. {_DRAFT}"
    if error.kind.name == "$ref":
        return f"has a reference to what is not in this file: {error.message.partition(' is not present')[0]}"
    if error.kind.name == "format" and error.kind.value == "regex":
        pattern = f"{path_text(path)}: {_shown(error.instance)}"
        return f"has a pattern that nodes do not take, in {pattern}. Look-around and \\1 could hold up a node"
    hint = _HINTS.get((path[-1] if path else "", error.kind.name), "")
    return f"is no JSON Schema: {ellipsized(_sentence(path, error), FAULT_LENGTH_MAX)}{hint}"


def _limit(name: str, limit: object) -> str:
    match name, limit:
        case "type", [*types]:
            return " or ".join(map(str, types))
        case "enum", [*options]:
            return ellipsized(" or ".join(map(_shown, options)), SHOWN_LENGTH_MAX)
        case _:
            return limit if isinstance(limit, str) and name != "const" else _shown(limit)


def _shown(value: object) -> str:
    return ellipsized(canonical(value).decode(), SHOWN_LENGTH_MAX)  # type: ignore[arg-type]  # the library has it from JSON
