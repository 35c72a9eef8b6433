"""The OpenAPI description of the token routes."""

from onevalue.features.tokens.grants import EXPIRES_MAX_S, NAME
from onevalue.features.tokens.sync import PATH
from onevalue.replication.signing import NONCE_HEADER, SIGNATURE_HEADER
from onevalue.web.openapi.components import CREDIT, answer
from onevalue.web.openapi.document import operation
from onevalue.web.openapi.schemas import COUNT, FLAG, OBJECT, TEXT, Description, Part, fields, listed, number, record


def description() -> Description:
    name: Part = {**TEXT, "pattern": f"^{NAME.pattern}$"}
    paths = listed({**TEXT, "pattern": r"^(\.|(\.[A-Za-z0-9_-]+)+)$", "description": "such as .shop.banner"})
    grant: Part = {
        "name": name,
        **dict.fromkeys(("write", "rollout"), listed(TEXT)),
        "expires": {**COUNT, "type": ["integer", "null"], "description": "Unix time; null for never"},
        "created": COUNT,
        "created_by": TEXT,
    }
    unreached: Part = {"unreached": listed(TEXT, description="the hosts that have not stored the change yet")}
    return Description(
        operations=[
            operation(
                f"POST {PATH}",
                "syncTokens",
                "Internal: exchange grants and revocations with another node",
                answer("the entries that the other node may lack", OBJECT),
                (503,),
                parameters=(NONCE_HEADER, SIGNATURE_HEADER),
            ),
            operation(
                "GET /v1/tokens",
                "listTokens",
                "List the tokens that are not revoked; only for administrators",
                answer("the tokens, by name", record({"tokens": listed(record({**grant, "expired": FLAG}))})),
                (403,),
            ),
            operation(
                "POST /v1/tokens",
                "createToken",
                "Create a token for the whole cluster; only for administrators",
                answer("the token, which is never shown again", record({**grant, "token": TEXT, **unreached})),
                (409, 503, 504),
                parameters=CREDIT,
                body="TokenRequest",
            ),
            operation(
                "DELETE /v1/tokens/{token_name}",
                "revokeToken",
                "Revoke a token on all hosts; only for administrators",
                answer("the token is revoked", record({"name": name, **unreached})),
                (404, 409, 503),
                parameters=CREDIT,
            ),
        ],
        schemas={
            "TokenRequest": fields(
                {"name": name}, {"write": paths, "rollout": paths, "expires_s": number(1, EXPIRES_MAX_S, "number")}
            )
        },
    )
