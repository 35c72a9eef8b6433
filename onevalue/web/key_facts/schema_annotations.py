"""Look up what a JSON Schema says about a key: its description, its owner (`x-owner`) and its allowed values.

This follows `properties`, `patternProperties`, `additionalProperties`, `allOf` and `$ref`. Conditional keywords are
ignored, because the result is only displayed. Validation is the job of writing/validation/schema.py.
"""

import posixpath
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Any
from urllib.parse import unquote

from onevalue.document.paths import PathError, find, path_of_pointer

SUBSCHEMAS_MAX = 32  # The most subschemas that are collected for one key. References can form a cycle.
_Located = tuple[str, Mapping[str, Any]]  # a subschema, and the name of the file that contains it


class Annotations:
    """The subschemas that apply to one key, the most specific first.

    Args:
        files: the schema under the name "", and the files that it references. Empty without a schema.
    """

    def __init__(self, files: Mapping[str, Any], subschemas: Sequence[tuple[str, Any]] | None = None) -> None:
        self._files = files
        self._subschemas: list[_Located] = []
        pending: list[tuple[str, Any]] = [("", files.get(""))] if subschemas is None else list(subschemas)
        while pending and len(self._subschemas) < SUBSCHEMAS_MAX:
            file, schema = pending.pop(0)
            if isinstance(schema, dict):
                self._subschemas.append((file, schema))
                pending += self._referenced(file, schema.get("$ref"))
                pending += [(file, subschema) for subschema in _keyword(schema, "allOf", list)]

    def of(self, name: str) -> Annotations:
        """Return the annotations of a field of this object."""
        if not self._subschemas:
            return self
        subschemas: list[tuple[str, Any]] = []
        for file, schema in self._subschemas:
            subschemas += [(file, subschema) for subschema in _of(schema, name)]
        return Annotations(self._files, subschemas)

    def get(self, keyword: str, kind: type) -> Any:
        """Return the most specific value of a keyword that has this type, or None."""
        return next((schema[keyword] for _, schema in self._subschemas if isinstance(schema.get(keyword), kind)), None)

    def _referenced(self, file: str, reference: object) -> Iterator[tuple[str, Any]]:
        if isinstance(reference, str):
            name, _, pointer = unquote(reference).partition("#")
            file = posixpath.normpath(posixpath.join(posixpath.dirname(file), name)) if name else file
            with suppress(PathError):  # an anchor
                yield file, find(self._files.get(file), path_of_pointer(pointer))


def _of(schema: Mapping[str, Any], name: str) -> list[Any]:
    """Return the subschemas of an object's schema that apply to a field."""
    found = [
        subschema
        for pattern, subschema in _keyword(schema, "patternProperties", dict).items()
        if _matches(pattern, name)
    ]
    if name in _keyword(schema, "properties", dict):
        found.insert(0, schema["properties"][name])
    return found or [schema.get("additionalProperties")]


def _keyword(schema: Mapping[str, Any], keyword: str, kind: type) -> Any:
    """Return a keyword's list or object, or an empty one. The validator ignores some subschemas, so they may be odd."""
    found = schema.get(keyword)
    return found if isinstance(found, kind) else kind()


def _matches(pattern: str, name: str) -> bool:
    # Imported late: it takes 2 MiB, and most schemas have no patterns. google-re2 has no type stubs.
    import re2  # type: ignore[import-untyped]  # noqa: PLC0415

    options = re2.Options()
    options.log_errors = False
    with suppress(re2.error):  # the validator's dialect differs slightly
        return re2.search(pattern, name, options) is not None
    return False
