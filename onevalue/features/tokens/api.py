"""The token routes, with their access levels and OpenAPI description."""

from onevalue.features.tokens.grants import EXPIRES_MAX_S, NAME
from onevalue.features.tokens.routes import TokenRoutes
from onevalue.features.tokens.sync import PATH
from onevalue.features.tokens.users import USERS_PATH
from onevalue.replication.signing import NONCE_HEADER, SIGNATURE_HEADER
from onevalue.web.extension import HttpParts
from onevalue.web.openapi.builders import COUNT, FLAG, OBJECT, TEXT, Description, Part, fields, listed, number, record
from onevalue.web.openapi.components import CREDIT, response
from onevalue.web.router import Level, Route

_NAME: Part = {**TEXT, "pattern": f"^{NAME.pattern}$"}


def routes(handlers: TokenRoutes, http: HttpParts) -> list[Route]:
    grant: Part = {
        "name": _NAME,
        **dict.fromkeys(("write", "rollout"), listed(TEXT)),
        "expires": {**COUNT, "type": ["integer", "null"], "description": "Unix time; null for never"},
        "created": COUNT,
        "created_by": TEXT,
    }
    unreached: Part = {"unreached": listed(TEXT, description="the nodes that have not stored the change yet")}
    users: Part = {"programs": listed(TEXT, description="such as `api on web-1`"), "more_programs": FLAG}
    unreported: Part = {"unreported": listed(TEXT, description="the nodes whose programs are unknown")}
    in_file = record({**dict.fromkeys(("name", "place", "right"), TEXT), **users})
    listing = record(
        {"tokens": listed(record({**grant, "expired": FLAG}, users))}, {"file_tokens": listed(in_file), **unreported}
    )
    return [
        Route(
            f"POST {USERS_PATH}",
            Level.OPEN,
            http.receive_call,
            "listTokenUsers",
            "Internal: report which of this node's programs use each token",
            response("the programs of each token", OBJECT),
            (503,),
            parameters=(NONCE_HEADER, SIGNATURE_HEADER),
        ),
        Route(
            f"POST {PATH}",
            Level.OPEN,
            http.receive_call,
            "syncTokens",
            "Internal: exchange grants and revocations with another node",
            response("the entries that the other node may lack", OBJECT),
            (503,),
            parameters=(NONCE_HEADER, SIGNATURE_HEADER),
        ),
        Route(
            "GET /v1/tokens",
            Level.ADMIN,
            handlers.list_tokens,
            "listTokens",
            "List the tokens that are not revoked; only for administrators",
            response("the tokens, by name", listing),
            (400, 403),
            parameters=("users",),
        ),
        Route(
            "POST /v1/tokens",
            Level.ADMIN,
            handlers.create_token,
            "createToken",
            "Create a token for the whole cluster; only for administrators",
            response("the token, which is never shown again", record({**grant, "token": TEXT, **unreached})),
            (409, 503, 504),
            parameters=CREDIT,
            body="TokenRequest",
        ),
        Route(
            "DELETE /v1/tokens/{token_name}",
            Level.ADMIN,
            handlers.revoke_token,
            "revokeToken",
            "Revoke a token on all nodes; only for administrators",
            response("the token is revoked", record({"name": _NAME, **unreached}, {**users, **unreported})),
            (404, 409, 503),
            parameters=CREDIT,
        ),
    ]


def description() -> Description:
    paths = listed({**TEXT, "pattern": r"^(\.|(\.[A-Za-z0-9_-]+)+)$", "description": "such as .shop.banner"})
    return Description(
        schemas={
            "TokenRequest": fields(
                {"name": _NAME}, {"write": paths, "rollout": paths, "expires_s": number(1, EXPIRES_MAX_S, "number")}
            )
        },
    )
