"""Parse a schema's file, and the files that its `$ref`s name. Nothing is ever fetched from the network."""

from collections.abc import Callable
from typing import Any
from urllib.parse import unquote

from onevalue.common.errors import NoJsonError, RemoteProtocolError
from onevalue.common.text.escaping import escape_controls
from onevalue.document.formats.conversion import json_of
from onevalue.document.values import parse_json

SCHEMA_SIZE_MAX = 1 << 20  # maximum size of a schema in bytes, and of the files that it references together
BASE_URI = "onevalue:///schema-directory/"  # what references are relative to, unless the schema has an absolute `$id`


def parse_schema(text: bytes, path: str) -> Any:
    """Parse a schema's file. Raise ValueError with a message that is worded to follow the file's path."""
    if len(text) > SCHEMA_SIZE_MAX:
        raise ValueError(f"is larger than {SCHEMA_SIZE_MAX} bytes")
    try:
        document = parse_json(json_of(text, path))
    except NoJsonError as error:
        line = f"line {error.line}: " if error.line else ""
        raise ValueError(f"is not a valid JSON Schema: {line}{error.what}") from None
    except RemoteProtocolError as error:
        raise ValueError(f"is not a valid JSON Schema: {error}") from None
    if not isinstance(document, dict | bool):
        raise ValueError('is not a valid JSON Schema: it must be an object, such as {"type": "object"}')  # noqa: TRY004  # the file is at fault
    return document


class ReferencedFiles:
    """Resolves references to files in the schema's directory, or below it.

    A published schema has a URL as its `$id`, so its references are URLs too. Those beside that URL are read from the
    directory as well.

    Attributes:
        texts, schemas: the files that were read, by relative path.
        problem: why a reference could not be resolved, worded to follow the schema's path; or "".
    """

    def __init__(self, root: Any, read: Callable[[str], bytes] | None) -> None:
        self._read = read
        own_id = root.get("$id", root.get("id")) if isinstance(root, dict) else None
        is_published = isinstance(own_id, str) and "://" in own_id
        self._base = f"{str(own_id).rpartition('/')[0]}/" if is_published else BASE_URI
        self.texts: dict[str, bytes] = {}
        self.schemas: dict[str, Any] = {}
        self.problem = ""

    def retrieve(self, uri: str) -> Any:
        """Return the schema at a URI. On failure, set `problem` and raise: the library hides the exception."""
        base = self._base if uri.startswith(self._base) else BASE_URI  # draft 7 ignores an `$id` beside a `$ref`
        name = unquote(uri.removeprefix(base))
        try:
            if name not in self.schemas:
                self._load(name, is_local=uri.startswith(base))
        except (OSError, ValueError) as error:
            why = f"cannot be read: {error.strerror}" if isinstance(error, OSError) else error
            self.problem = f"has a reference to {escape_controls(name.removeprefix('onevalue://'))}, which {why}"
            raise
        return self.schemas[name]

    def _load(self, name: str, *, is_local: bool) -> None:
        if self._read is None or not is_local or {"", ".."} & {*name.split("/")}:
            raise ValueError("is not a file in its directory. Copy it there, and reference it by its name")
        self.texts[name] = self._read(name)
        if sum(map(len, self.texts.values())) > SCHEMA_SIZE_MAX:
            raise ValueError(f"brings the referenced files to more than {SCHEMA_SIZE_MAX} bytes")
        self.schemas[name] = parse_schema(self.texts[name], name)
