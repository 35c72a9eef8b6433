"""The routes about the cluster: members and round trips, queries, user events, force-leave, and encryption keys."""

import base64
import json
import re
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict

from klein import Klein
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.web.iweb import IRequest

from onevalue.common.addresses import is_loopback
from onevalue.common.errors import BusyError, LocalProtocolError
from onevalue.common.key_text import decode_key
from onevalue.common.limits import QUERY_TIME_MAX_S
from onevalue.common.members import EVENT_NAME, KeyResult, Member, QueryRequest, Status
from onevalue.common.membership import IMembership
from onevalue.replication.peers import http_url
from onevalue.web.requests import Body, text
from onevalue.web.responses import ProblemError, answer_json, answer_json_bytes

MEMBERS_PER_TURN = 500
"""Members that are encoded in one turn of the reactor, since there may be thousands."""

MISSING_SHOWN_MAX = 5
"""Failed members that the refusal to remove a key names."""

KEY_ACTIONS = ("install", "use", "remove")


class ClusterRoutes:
    """GET /v1/members and /v1/targets, and POST /v1/query, /v1/event, /v1/force-leave and /v1/keys/ACTION.

    The routes of keys serve only clients on this host: a request holds a key, and HTTP may not be encrypted. Answers
    show fingerprints, never keys.
    """

    def __init__(self, clock: IReactorTime, membership: IMembership) -> None:
        self._clock = clock
        self._membership = membership

    def add_to(self, app: Klein) -> None:
        """Register the routes on `app`."""
        app.route("/v1/members", methods=["GET"])(self.members)
        app.route("/v1/targets", methods=["GET"])(self.targets)
        app.route("/v1/query", methods=["POST"])(self.query)
        app.route("/v1/event", methods=["POST"])(self.event)
        app.route("/v1/force-leave", methods=["POST"])(self.force_leave)
        app.route("/v1/keys", methods=["GET"])(self.list_keys)
        app.route("/v1/keys/<action>", methods=["POST"])(self.change_keys)

    async def members(self, request: IRequest) -> bytes:
        """Answer with all members, and the estimated round trip to each from this node or from `rtt_from`."""
        membership = self._membership
        members = membership.members()
        origin = text(request.args, "rtt_from") or membership.local_name
        if all(member.name != origin for member in members):
            raise ProblemError(404, f"rtt_from: no member is called {origin!r}")
        listed = await self._listed(members, lambda m: {**_member(m), "rtt_s": membership.rtt_s(origin, m.name)})
        return answer_json_bytes(request, f'{{"rtt_from": {json.dumps(origin)}, "members": {listed}}}'.encode())

    async def targets(self, request: IRequest) -> bytes:
        """Answer with the nodes for Prometheus' http_sd_configs; also failed ones, or no alert would name them."""
        membership = self._membership
        members = {member.name: member for member in [*membership.lost(), *membership.members()]}.values()
        ours = [member for member in members if http_url(member) and member.status is not Status.LEFT]
        return answer_json_bytes(request, (await self._listed(ours, _target)).encode())

    async def _listed(self, members: Sequence[Member], document_of: Callable[[Member], object]) -> str:
        """Return a JSON list with a document for each member, made in several turns of the reactor."""
        texts: list[str] = []
        for start in range(0, len(members), MEMBERS_PER_TURN):
            if start:
                await deferLater(self._clock, 0, lambda: None)
            texts += [json.dumps(document_of(member)) for member in members[start : start + MEMBERS_PER_TURN]]
        return f"[{', '.join(texts)}]"

    async def query(self, request: IRequest) -> bytes:
        """Send a query to the members. Answer when all of them have replied, or time is up."""
        body = Body(request, ("name", "payload", "payload_base64", "nodes", "tags", "ack", "relay_factor", "timeout_s"))
        timeout_s = body.optional("timeout_s", (int, float), None)
        if timeout_s is not None and not 0 < timeout_s <= QUERY_TIME_MAX_S:
            raise ProblemError(400, f"timeout_s must be more than 0 and at most {QUERY_TIME_MAX_S:g}")
        asked = QueryRequest(
            name=body.text("name"),
            payload=body.payload(),
            nodes=body.texts("nodes"),
            tags=body.text_map("tags"),
            ack=body.optional("ack", (bool,), default=False),
            relay_factor=body.optional("relay_factor", (int,), 0),
            timeout_s=timeout_s,
        )
        with _refusals_answered():
            result = await self._membership.query(asked)
        answers = [{"from": sender, **_payload(payload)} for sender, payload in result.answers]
        return answer_json(request, {"acks": list(result.acks), "answers": answers})

    async def event(self, request: IRequest) -> bytes:
        """Send a user event to all members."""
        body = Body(request, ("name", "payload", "payload_base64", "coalesce"))
        name = body.text("name")
        if name == EVENT_NAME:
            raise ProblemError(400, f"events named {EVENT_NAME} carry the value: write it with PUT /v1/value")
        coalesce = body.optional("coalesce", (bool,), default=False)
        with _refusals_answered():
            await self._membership.send_event(name, body.payload(), coalesce)
        return answer_json(request, {"sent": name})

    async def force_leave(self, request: IRequest) -> bytes:
        """Mark a failed member as left. With `prune`, forget the member."""
        body = Body(request, ("name", "prune"))
        name, prune = body.text("name"), body.optional("prune", (bool,), default=False)
        membership = self._membership
        found = {member.name: member for member in [*membership.lost(), *membership.members()]}.get(name)
        if found is None:
            raise ProblemError(404, f"no member is called {name!r}")
        if found.status is Status.ALIVE and name != membership.local_name:
            raise ProblemError(
                409, f"{name} is alive, and would come back at once: stop it there, or wait until it counts as failed"
            )
        with _refusals_answered():
            await membership.force_leave(name, prune)
        return answer_json(request, {"name": name, "prune": prune})

    async def list_keys(self, request: IRequest) -> bytes:
        """Answer with the fingerprints of all keys, and how many members have each."""
        _demand_this_host(request)
        with _refusals_answered():
            result = await self._membership.change_keys("list", b"", 0)
        return _answer_keys(request, result)

    async def change_keys(self, request: IRequest, action: str) -> bytes:
        """Have all members install, use or remove a key."""
        if action not in KEY_ACTIONS:
            raise ProblemError(404, f"there is nothing at this path; actions for keys are {', '.join(KEY_ACTIONS)}")
        _demand_this_host(request)
        body = Body(request, ("key", "relay_factor", "force"))
        try:
            key = decode_key(body.text("key"))
        except ValueError as error:
            raise ProblemError(400, f"key: {error}") from None
        force, relay_factor = body.optional("force", (bool,), default=False), body.optional("relay_factor", (int,), 0)
        if action == "remove" and not force:
            self._demand_no_failed_members()
        with _refusals_answered():
            result = await self._membership.change_keys(action, key, relay_factor)
        return _answer_keys(request, result)

    def _demand_no_failed_members(self) -> None:
        """Raise ProblemError (409) if a member has failed: that member may have no other key to come back with."""
        membership = self._membership
        missing = [m.name for m in [*membership.members(), *membership.lost()] if m.status is Status.FAILED]
        if missing:
            names = ", ".join(missing[:MISSING_SHOWN_MAX])
            raise ProblemError(
                409,
                f"{len(missing)} members have failed ({names}): without this key they may never come back. "
                'Wait for them, have them leave (force-leave), or say "force": true',
            )


def _payload(payload: bytes) -> dict[str, str]:
    """Return the payload in base64, and also as text if it is UTF-8."""
    encoded = {"payload_base64": base64.b64encode(payload).decode()}
    try:
        return {"payload": payload.decode(), **encoded}
    except UnicodeDecodeError:
        return encoded


@contextmanager
def _refusals_answered() -> Iterator[None]:
    """Turn a refusal of the membership into an answer: 503 if it is busy, 400 if the request is wrong."""
    try:
        yield
    except BusyError as error:
        raise ProblemError(503, str(error), {"Retry-After": "1"}) from None
    except LocalProtocolError as error:
        raise ProblemError(400, str(error)) from None


def _demand_this_host(request: IRequest) -> None:
    """Raise ProblemError (403) unless the client is on this host.

    Such a client comes from a loopback address, from the very address that it connects to, or through a socket file.
    """
    client = getattr(request.getClientAddress(), "host", None)
    own = getattr(request.getHost(), "host", None)
    if client is not None and client != own and not is_loopback(client):
        raise ProblemError(403, "keys are managed from the node's own host only: HTTP would show them to the network")


def _answer_keys(request: IRequest, result: KeyResult) -> bytes:
    """Answer with what the members said: an error if one of them refused or did not reply."""
    document = asdict(result)
    if result.errors:
        detail = f"{result.errors} of {result.nodes} members refused; see messages, and ask again"
        raise ProblemError(409, detail, extras=document)
    if not result.complete:
        detail = f"only {result.answers} of {result.nodes} members answered in time; ask again"
        raise ProblemError(504, detail, extras=document)
    return answer_json(request, document)


def _member(member: Member) -> dict[str, object]:
    return {
        "name": member.name,
        "address": member.address,
        "port": member.port,
        "http": http_url(member),
        "status": member.status.value,
        "suspect": member.suspect,
        "tags": dict(member.tags),
    }


def _target(member: Member) -> dict[str, object]:
    """Return a member as Prometheus wants it. The labels exist only while it relabels, but for `__scheme__`."""
    scheme, _, place = (http_url(member) or "").partition("://")
    tags = {f"__meta_onevalue_tag_{re.sub('[^a-zA-Z0-9_]', '_', name)}": text for name, text in member.tags.items()}
    labels = {"__meta_onevalue_name": member.name, "__meta_onevalue_status": member.status.value}
    return {"targets": [place], "labels": {"__scheme__": scheme, **labels, **tags}}
