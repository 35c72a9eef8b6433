"""The OpenAPI schemas of the token routes."""

from onevalue.features.tokens.grants import EXPIRES_MAX_S, NAME
from onevalue.web.openapi.builders import COUNT, FLAG, TEXT, Description, Part, fields, listed, number, record

_NAME: Part = {**TEXT, "pattern": f"^{NAME.pattern}$"}
_GRANT: Part = {
    "name": _NAME,
    **dict.fromkeys(("write", "rollout"), listed(TEXT)),
    "expires": {**COUNT, "type": ["integer", "null"], "description": "Unix time; null for never"},
    "created": COUNT,
    "created_by": TEXT,
}
_UNREACHED: Part = {"unreached": listed(TEXT, description="the nodes that have not stored the change yet")}
_USERS: Part = {"programs": listed(TEXT, description="such as `api on web-1`"), "more_programs": FLAG}
_UNREPORTED: Part = {"unreported": listed(TEXT, description="the nodes whose programs are unknown")}
_IN_FILE = record({**dict.fromkeys(("name", "place", "right"), TEXT), **_USERS})

TOKEN_LIST = record(
    {"tokens": listed(record({**_GRANT, "expired": FLAG}, _USERS))}, {"file_tokens": listed(_IN_FILE), **_UNREPORTED}
)
NEW_TOKEN = record({**_GRANT, "token": TEXT, **_UNREACHED})
_STEP = record({"names": listed(TEXT), "time": TEXT, "value": {"type": ["number", "boolean"]}})
REVOCATION = record({"name": _NAME, **_UNREACHED}, {**_USERS, **_UNREPORTED, "steps": listed(_STEP)})


def description() -> Description:
    paths = listed({**TEXT, "pattern": r"^(\.|(\.[A-Za-z0-9_-]+)+)$", "description": "such as .shop.banner"})
    return Description(
        schemas={
            "TokenRequest": fields(
                {"name": _NAME}, {"write": paths, "rollout": paths, "expires_s": number(1, EXPIRES_MAX_S, "number")}
            )
        },
    )
