"""The routes that create, list and revoke tokens. Only the tokens of the token file may use them."""

import secrets
from collections.abc import Sequence

from klein import Klein
from twisted.web.iweb import IRequest

from onevalue.common.members import KEYS_TAG
from onevalue.common.secret_files import digest_of
from onevalue.document.paths import Path, PathError, find, path_of, path_text
from onevalue.document.values import Value
from onevalue.features.tokens.grants import EXPIRES_MAX_S, NAME, Grant
from onevalue.features.tokens.health import listed_hosts
from onevalue.features.tokens.ledger import GRANT_SIZE_MAX, ISSUED_MAX, REVOKED, Entries
from onevalue.features.tokens.registry import Registry
from onevalue.features.tokens.sync import NEEDS_KEY, LedgerSync
from onevalue.store.journal.records import Action
from onevalue.web.context import Context
from onevalue.web.requests import Body
from onevalue.web.responses import ProblemError, respond_json
from onevalue.web.write_request import credit_of

PREFIX = "ovt_"
"""The start of every token, by which people and secret scanners recognize it."""

SECRET_SIZE = 24
"""Random bytes in a token."""


class TokenRoutes:
    """GET and POST /v1/tokens, and DELETE /v1/tokens/NAME."""

    def __init__(self, context: Context, registry: Registry, sync: LedgerSync) -> None:
        self._context = context
        self._registry = registry
        self._sync = sync

    def add_to(self, app: Klein) -> None:
        """Register the routes on `app`."""
        app.route("/v1/tokens", methods=["GET"])(self.list_tokens)
        app.route("/v1/tokens", methods=["POST"])(self.create_token)
        app.route("/v1/tokens/<token_name>", methods=["DELETE"])(self.revoke_token)

    def list_tokens(self, request: IRequest) -> bytes:
        """List the tokens that are not revoked, by name."""
        now = self._context.wall_clock()
        grants = sorted(self._registry.grants.values(), key=lambda grant: (grant.name, grant.created))
        return respond_json(request, {"tokens": [g.to_json() | {"expired": g.has_expired(now)} for g in grants]})

    async def create_token(self, request: IRequest) -> bytes:
        """Create a token, and respond with it when the reachable hosts have stored its grant."""
        now, (author, message) = self._context.wall_clock(), credit_of(request, self._context.access)
        grant = _grant_in(Body(request, ("name", "write", "rollout", "expires_s")), now, author)
        self._require_ready()
        _refuse_list_elements((*grant.write, *grant.rollout), self._context.store.current.value)
        if not self._registry.is_enabled:
            raise ProblemError(409, NEEDS_KEY)
        if len(self._registry.ledger.entries) >= ISSUED_MAX:
            raise ProblemError(409, f"this cluster has created {ISSUED_MAX} tokens, which is the limit")
        expired = self._registry.named(grant.name)
        if not all(each.has_expired(now) for each in expired.values()):
            raise ProblemError(409, f"a token named {grant.name} exists. Revoke it first, or choose another name")
        token = PREFIX + secrets.token_hex(SECRET_SIZE)
        entries = {**dict.fromkeys(expired, REVOKED), digest_of(token.encode()).hex(): grant.text}
        action = Action(now, author, message, f"token {grant.name}", None, grant.permissions())
        unreached = await self._commit(entries, [action], "The token was not returned; revoke its name")
        return respond_json(request, {**grant.to_json(), "token": token, "unreached": unreached})

    async def revoke_token(self, request: IRequest, token_name: str) -> bytes:
        """Revoke every token with this name, and respond with the hosts that do not know yet."""
        now, (author, message) = self._context.wall_clock(), credit_of(request, self._context.access)
        self._require_ready()
        grants = self._registry.named(token_name)
        if not grants:
            raise ProblemError(404, await self._not_found())
        actions = [Action(now, author, message, f"token {g.name}", g.permissions(), None) for g in grants.values()]
        unreached = await self._commit(dict.fromkeys(grants, REVOKED), actions, "")
        return respond_json(request, {"name": token_name, "unreached": unreached})

    async def _not_found(self) -> str:
        """Explain a revocation of an unknown name. It may be a repeated one, so say whether all hosts have it."""
        text = "no such token: it is revoked already, or the name is wrong (see `onevalue token list`)"
        if not (self._registry.is_enabled and self._registry.ledger.entries):
            return text
        if unconfirmed := self._with_missing_hosts(await self._sync.out_of_sync(self._peers())):
            return f"{text}. Revoked tokens may still work on {listed_hosts(unconfirmed)}; repeat this to check again"
        return f"{text}. All hosts have every revocation"

    def _require_ready(self) -> None:
        if self._context.access.tokens is None:
            raise ProblemError(409, "this node has no --token-file, so anyone can write. Run `onevalue init` first")
        if self._context.replicator.learning:
            raise ProblemError(503, "this node is still syncing with its cluster", {"Retry-After": "1"})

    async def _commit(self, entries: Entries, actions: Sequence[Action], if_unsaved: str) -> list[str]:
        """Store entries here and on all other hosts. Return the names of those that have not stored them.

        A failure of this node's disk is an error only if `if_unsaved` has advice for it.
        """
        saving = self._registry.merge(entries, actions)
        unreached = await self._sync.push(entries, self._peers())
        if (error := await saving) is not None:
            if if_unsaved:
                raise ProblemError(504, f"{error}. {if_unsaved}")
            unreached.append(self._context.name)
        return self._with_missing_hosts(unreached)

    def _peers(self) -> list[str]:
        """Return the other hosts that are up and support tokens."""
        context = self._context
        return [each.name for each in context.fleet.up() if each.name != context.name and KEYS_TAG in each.tags]

    def _with_missing_hosts(self, names: Sequence[str]) -> list[str]:
        hosts = self._context.fleet.hosts()
        return sorted({*names, *hosts.down, *hosts.left, *hosts.absent})


def _grant_in(body: Body, now: float, author: str) -> Grant:
    name = body.text("name")
    if not NAME.fullmatch(name):
        raise ProblemError(400, "name must be at most 64 letters, digits or ._@+- and start with a letter or digit")
    expires_s: float | None = body.optional("expires_s", (int, float), None)
    if expires_s is not None and not 1 <= expires_s <= EXPIRES_MAX_S:
        raise ProblemError(400, f"expires_s must be from 1 to {EXPIRES_MAX_S}; omit it for a token that never expires")
    grant = Grant(
        name=name,
        write=_paths(body, "write"),
        rollout=_paths(body, "rollout"),
        expires=None if expires_s is None else round(now + expires_s),
        created=round(now),
        created_by=author,
    )
    if len(grant.text.encode()) > GRANT_SIZE_MAX:
        raise ProblemError(413, f"a token's name and scopes are limited to {GRANT_SIZE_MAX} bytes. Use a common parent")
    return grant


def _refuse_list_elements(scopes: Sequence[Path], value: Value) -> None:
    for parent in (path[:end] for path in scopes for end in range(len(path))):
        if isinstance(find(value, parent), list):
            raise ProblemError(409, f"{path_text(parent)} is a list, which is one key. Give the token the whole list")


def _paths(body: Body, field: str) -> tuple[Path, ...]:
    try:
        return tuple(dict.fromkeys(map(path_of, body.strings(field))))
    except PathError as error:
        raise ProblemError(400, f"{field}: {error}") from None
