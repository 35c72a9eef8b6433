"""The schemas of error responses."""

from onevalue.web.openapi.builders import (
    OBJECT,
    TEXT,
    Part,
    described,
    listed,
    number,
    record,
    ref,
)
from onevalue.web.openapi.schemas.cluster import key_results


def error_schemas() -> Part:
    problem = record(
        {
            "type": {"const": "about:blank"},
            "title": TEXT,
            "status": number(400, 599),
            "detail": {**TEXT, "description": "what was wrong, and what to do"},
        },
        {
            "error_id": {**TEXT, "description": "with 500: the id of the error in the log"},
            "reason": {**TEXT, "description": "for status 422 and 428: `detail` without the advice to insist"},
            "findings": {**listed(ref("Finding")), "description": "of a dry run that stopped: `unfinished_review`"},
            "warnings": listed(TEXT),
            "scope": OBJECT,
            "excerpt": {**TEXT, "description": "for invalid JSON: the line, with a caret under the error"},
            "write_id": {**TEXT, "description": "with `written`: the id of that write, for `after_write`"},
            "current": described(ref("State"), "this node's state, if it does not satisfy the request"),
            "written": described(ref("State"), "with 409 or 504: the write was made, and produced this state"),
            "winner": described(ref("State"), "with 409: the state of the concurrent write that has won"),
            "parts": {
                **OBJECT,
                "description": "with /v1/undo: the previous values of the keys that no later write changed",
            },
            "undoes": {**ref("State"), "description": "with `parts`: the write that cannot be undone whole"},
            "before": {**ref("State"), "description": "with `parts`: the state before that write"},
            "candidates": listed(ref("State"), description="with /v1/undo: values that can be written again"),
            "killed": listed(TEXT, description="internal: with /v1/undo, the flags that a later write keeps off"),
            "acks": ref("Acks"),
            "last_contact_s": ref("LastContact"),
        },
        description="RFC 9457",
    )
    return {"Problem": problem, "KeysProblem": {"allOf": [ref("Problem"), record({}, key_results())]}}
