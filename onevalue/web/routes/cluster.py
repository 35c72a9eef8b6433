"""Cluster routes: queries, user events, force-leave and encryption keys."""

import base64
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict

from klein import Klein
from twisted.web.iweb import IRequest

from onevalue.common.errors import BusyError, LocalProtocolError
from onevalue.common.membership.interface import IMembership
from onevalue.common.membership.members import EVENT_NAME, KeyResult, QueryRequest, Status
from onevalue.common.net.addresses import is_loopback
from onevalue.common.protocol.limits import QUERY_TIME_MAX_S
from onevalue.common.security.key_text import decode_key
from onevalue.common.text.wording import first_few
from onevalue.health.fleet import Fleet
from onevalue.web.openapi.builders import FLAG, TEXT, record, ref, response
from onevalue.web.requests import Body
from onevalue.web.responses import ProblemError, respond_json
from onevalue.web.router import Level, operation

MISSING_SHOWN_MAX = 5  # the number of failed members named when a key cannot be removed
KEY_ACTIONS = ("install", "use", "remove")

_KEYS = response("the members' replies", ref("KeysResult"))
_KEYS_FAILED = {
    409: response(
        "a member refused, or has failed and would miss the change", ref("KeysProblem"), "application/problem+json"
    ),
    504: response("some members did not reply in time", ref("KeysProblem"), "application/problem+json"),
}


class ClusterRoutes:
    """The routes that act on all members, for administrators.

    The key routes serve only local clients, because a request contains a key and HTTP may be unencrypted. Responses
    show fingerprints, never keys.
    """

    app = Klein()

    def __init__(self, membership: IMembership, fleet: Fleet) -> None:
        self._membership = membership
        self._fleet = fleet

    @app.route("/v1/query", methods=["POST"])
    @operation(
        Level.ADMIN,
        "query",
        "Send a query to the members; responds when all have replied, or on timeout",
        success=response("the replies", ref("QueryResult")),
        failures=(503,),
        body="Query",
    )
    async def query(self, request: IRequest) -> bytes:
        """Send a query to the members, and respond when all have replied or it times out."""
        body = Body(request, ("name", "payload", "payload_base64", "nodes", "tags", "ack", "relay_factor", "timeout_s"))
        timeout_s = body.optional("timeout_s", (int, float), None)
        if timeout_s is not None and not 0 < timeout_s <= QUERY_TIME_MAX_S:
            raise ProblemError(400, f"timeout_s must be more than 0 and at most {QUERY_TIME_MAX_S:g}")
        asked = QueryRequest(
            name=body.text("name"),
            payload=body.payload(),
            nodes=body.strings("nodes"),
            tags=body.string_map("tags"),
            ack=body.optional("ack", (bool,), default=False),
            relay_factor=body.optional("relay_factor", (int,), 0),
            timeout_s=timeout_s,
        )
        with _membership_errors():
            result = await self._membership.query(asked)
        answers = [{"from": sender, **_payload(payload)} for sender, payload in result.answers]
        return respond_json(request, {"acks": list(result.acks), "answers": answers})

    @app.route("/v1/event", methods=["POST"])
    @operation(
        Level.ADMIN,
        "sendEvent",
        "Send a user event to all members",
        success=response("the event has been sent", record({"sent": TEXT})),
        body="Event",
    )
    async def event(self, request: IRequest) -> bytes:
        body = Body(request, ("name", "payload", "payload_base64", "coalesce"))
        name = body.text("name")
        if name == EVENT_NAME:
            raise ProblemError(400, f"the event name {EVENT_NAME} is reserved; to write, use PUT /v1/value")
        coalesce = body.optional("coalesce", (bool,), default=False)
        with _membership_errors():
            await self._membership.send_event(name, body.payload(), coalesce)
        return respond_json(request, {"sent": name})

    @app.route("/v1/force-leave", methods=["POST"])
    @operation(
        Level.ADMIN,
        "forceLeave",
        "Mark a failed node as left; with `prune`, forget it",
        success=response("the members have been informed", record({"name": TEXT, "prune": FLAG})),
        failures=(404, 409),
        body="ForceLeave",
    )
    async def force_leave(self, request: IRequest) -> bytes:
        """Mark a failed member as left. With `prune`, forget the member."""
        body = Body(request, ("name", "prune"))
        name = body.text("name")
        prune = body.optional("prune", (bool,), default=False)
        membership = self._membership
        found = {member.name: member for member in [*membership.lost(), *membership.members()]}.get(name)
        if found is None:
            raise ProblemError(404, f"no node is named {name!r}")
        if found.status is Status.ALIVE and name != membership.local_name:
            raise ProblemError(
                409, f"{name} is alive, and would rejoin at once: stop it first, or wait until it is marked as failed"
            )
        with _membership_errors():
            await membership.force_leave(name, prune)
        return respond_json(request, {"name": name, "prune": prune})

    @app.route("/v1/keys", methods=["GET"])
    @operation(
        Level.ADMIN,
        "listKeys",
        "List the fingerprints of the members' keys; only for clients on this host",
        success=_KEYS,
        failures=(403, 503),
        others=_KEYS_FAILED,
    )
    async def list_keys(self, request: IRequest) -> bytes:
        _require_local_client(request)
        with _membership_errors():
            result = await self._membership.change_keys("list", b"", 0)
        return _respond_keys(request, result)

    @app.route("/v1/keys/<action>", methods=["POST"])
    @operation(
        Level.ADMIN,
        "changeKeys",
        "Install, use or remove a key on all members; only for clients on this host",
        description=(
            "After 409 or 504 the change is partly applied, so repeat it. `remove` gets 409 while a node has"
            " failed or is absent, unless `force` is true. A fingerprint is the first 16 hex digits of the SHA-256"
            " of `onevalue key` followed by the key."
        ),
        success=_KEYS,
        failures=(404, 503),
        body="Key",
        others=_KEYS_FAILED,
    )
    async def change_keys(self, request: IRequest, action: str) -> bytes:
        if action not in KEY_ACTIONS:
            raise ProblemError(404, f"no such path; the key actions are {', '.join(KEY_ACTIONS)}")
        _require_local_client(request)
        body = Body(request, ("key", "relay_factor", "force"))
        try:
            key = decode_key(body.text("key"))
        except ValueError as error:
            raise ProblemError(400, f"key: {error}") from None
        force = body.optional("force", (bool,), default=False)
        relay_factor = body.optional("relay_factor", (int,), 0)
        if action == "remove" and not force:
            self._require_no_failed_members()
            self._require_all_expected_nodes()
        with _membership_errors():
            result = await self._membership.change_keys(action, key, relay_factor)
        return _respond_keys(request, result)

    def _require_all_expected_nodes(self) -> None:
        """Raise ProblemError (409) if `status` reports an absent node, such as one that was stopped cleanly."""
        hosts = self._fleet.hosts()
        if hosts.up >= hosts.count:
            return
        absences = [f"{name} {why}" for name, why in hosts.absent.items()]
        which = first_few(absences, MISSING_SHOWN_MAX) or "see --cluster-size"
        raise ProblemError(
            409,
            f"{hosts.up} of {hosts.count} expected nodes are up ({which}). A node that returns with only this key"
            ' cannot rejoin, and serves stale values. Start all nodes and repeat the rotation, or send "force": true',
        )

    def _require_no_failed_members(self) -> None:
        """Raise ProblemError (409) if a member has failed, since that member might need the key to rejoin."""
        membership = self._membership
        members = [*membership.members(), *membership.lost()]
        missing = [member.name for member in members if member.status is Status.FAILED]
        if missing:
            names = ", ".join(missing[:MISSING_SHOWN_MAX])
            raise ProblemError(
                409,
                f"{len(missing)} members have failed ({names}), and may be unable to rejoin without this key. "
                'Wait for them, remove them with force-leave, or send "force": true',
            )


def _payload(payload: bytes) -> dict[str, str]:
    """Return the payload in base64, and also as a string if it is UTF-8."""
    encoded = {"payload_base64": base64.b64encode(payload).decode()}
    try:
        return {"payload": payload.decode(), **encoded}
    except UnicodeDecodeError:
        return encoded


@contextmanager
def _membership_errors() -> Iterator[None]:
    """Map membership errors to responses: 503 if it is busy, 400 if the request is invalid."""
    try:
        yield
    except BusyError as error:
        raise ProblemError(503, str(error), {"Retry-After": "1"}) from None
    except LocalProtocolError as error:
        raise ProblemError(400, str(error)) from None


def _require_local_client(request: IRequest) -> None:
    """Raise ProblemError (403) unless the client is local.

    A local client connects from a loopback address, from the address that it connects to, or over a Unix socket.
    """
    client = getattr(request.getClientAddress(), "host", None)
    own = getattr(request.getHost(), "host", None)
    if client is not None and client != own and not is_loopback(client):
        raise ProblemError(403, "keys can be managed only from the node's own host, to keep them off the network")


def _respond_keys(request: IRequest, result: KeyResult) -> bytes:
    """Respond with the members' replies, or with an error if any member refused or did not reply."""
    document = asdict(result)
    if result.errors:
        detail = f"{result.errors} of {result.nodes} members refused; see messages, and retry"
        raise ProblemError(409, detail, extras=document)
    if not result.complete:
        detail = f"only {result.answers} of {result.nodes} members responded in time; retry"
        raise ProblemError(504, detail, extras=document)
    return respond_json(request, document)
