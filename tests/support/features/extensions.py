"""Press the web UI's button Extend, on an in-memory node."""

import json
from urllib.parse import urlencode

from tests.support.features.page_node import JSON


def preview_extension(node, path, extension_s):
    body = json.dumps({"action": "extend", "path": path}).encode()
    response = node.request("POST", f"/v1/page/preview?for={extension_s}", body, JSON)
    assert response.status == 200, response.body
    return response.json


def extend(node, path, extension_s, preview=None):
    """`preview` is that of a dialog which was opened earlier. Return the response."""
    preview = preview or preview_extension(node, path, extension_s)
    query = urlencode({"for": extension_s, "if_key": preview["if_key"]}, doseq=True)
    return node.request("POST", f"/v1/page/end?{query}", json.dumps({"path": path}).encode(), JSON)
