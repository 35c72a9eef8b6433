"""Tests and tools set a document up by replacing it, which needs `If-Match`. Their HTTP clients add that header.

To send a PUT as a careless client would, pass the headers BLIND.
"""

from collections.abc import Mapping
from urllib.parse import urlsplit

BLIND = {"If-Match": ""}
ON_PURPOSE = {"If-Match": "*"}


def on_purpose(method: str, url: str, headers: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return the headers of a request, with `If-Match: *` if it is a whole write without a condition."""
    completed = dict(headers or {})
    is_whole_write = method == "PUT" and urlsplit(url).path.startswith(("/v1/value", "/v1/rollout"))
    if is_whole_write and "If-None-Match" not in completed:
        completed.setdefault("If-Match", "*")
    if completed.get("If-Match") == BLIND["If-Match"]:
        del completed["If-Match"]
    return completed
