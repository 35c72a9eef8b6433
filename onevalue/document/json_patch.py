"""Recognize a JSON Patch (RFC 6902). OneValue does not apply these, so writing one is almost always a mistake."""

from onevalue.document.values import Value

NO_JSON_PATCH = 'JSON Patch is not supported. To change keys, send PATCH a merge patch such as {"checkout": false}'


def is_json_patch(value: Value) -> bool:
    if not isinstance(value, list) or not value:
        return False
    return all(isinstance(item, dict) and item.keys() >= {"op", "path"} for item in value)


def json_patch_warnings(value: Value) -> list[str]:
    if not is_json_patch(value):
        return []
    return [f"this list has replaced the whole document; `onevalue undo` reverts that. {NO_JSON_PATCH}"]
