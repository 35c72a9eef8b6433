"""Read what a real node has recorded about a program's checks."""

from typing import Any

from tests.lab.nodes import NodeProcess


def record_of(node: NodeProcess, program: str) -> dict[str, Any]:
    """Return the program's entry in GET /v1/usage, or an empty one."""
    for record in node.request("GET", "/v1/usage").json()["applications"]:
        if record["program"] == program:
            return record
    return {"ages_s": {}, "checks": []}


def facts_by_name(node: NodeProcess, program: str) -> dict[str, set[str]]:
    """Return facts such as "type:boolean" and "attribute:plan" for each name that the program has checked."""
    return {name: set(entry["ages_s"]) for entry in record_of(node, program)["checks"] for name in entry["names"]}
