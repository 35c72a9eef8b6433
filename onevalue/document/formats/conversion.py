"""Convert a file to JSON, choosing the format by its extension. Parsers are imported on first use."""

from contextlib import suppress

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.text_files import text_of
from onevalue.document.values import parse_json


def json_of(data: bytes, path: str) -> bytes:
    """Return a file's content as JSON, for `parse_json` or `parse_value` to validate.

    Valid JSON is returned unchanged whatever the extension, since it has been accepted under any name.

    Raises:
        NoJsonError: the file is malformed, or holds something that has no exact JSON form.
    """
    with suppress(RemoteProtocolError):
        parse_json(data)
        return data
    try:
        text = text_of(data)
    except UnicodeDecodeError:
        return data  # `parse_json` reports where
    if path.lower().endswith((".yaml", ".yml")):
        from onevalue.document.formats.from_yaml import json_of_yaml  # noqa: PLC0415  # slow to import

        return json_of_yaml(text)
    if path.lower().endswith(".toml"):
        from onevalue.document.formats.from_toml import json_of_toml  # noqa: PLC0415  # slow to import

        return json_of_toml(text)
    from onevalue.document.formats.from_jsonc import json_of_jsonc  # noqa: PLC0415  # rarely needed

    return json_of_jsonc(text)
