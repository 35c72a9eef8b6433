"""The routes that list the nodes: as members, with their health, and as targets for Prometheus."""

import json
import re
from collections.abc import Awaitable, Callable, Sequence

from klein import Klein
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.web.iweb import IRequest

from onevalue.common.membership.interface import IMembership
from onevalue.common.membership.members import Member, Status
from onevalue.health.poller import FleetPoller
from onevalue.replication.peers import http_url
from onevalue.store.store import Store
from onevalue.web.openapi.builders import ref, response
from onevalue.web.requests import is_true, seconds, text
from onevalue.web.responses import ProblemError, facts_of, respond_json, respond_json_bytes
from onevalue.web.router import Level, operation

MEMBERS_PER_TURN = 500  # members encoded per turn of the reactor, since there may be thousands

SETTLE_TIME_S = 1.0

SETTLE_TIME_MAX_S = 10.0


class FleetRoutes:
    app = Klein()

    def __init__(
        self,
        clock: IReactorTime,
        store: Store,
        membership: IMembership,
        poller: FleetPoller,
        serialize_hosts: Callable[[], Awaitable[dict[str, object]]],
    ) -> None:
        self._clock = clock
        self._store = store
        self._membership = membership
        self._poller = poller
        self._serialize_hosts = serialize_hosts

    @app.route("/v1/members", methods=["GET"])
    @operation(
        Level.READ,
        "listMembers",
        "List the members, with round trips",
        success=response("the members, by name", ref("Members")),
        failures=(404,),
        parameters=("rtt_from",),
    )
    async def members(self, request: IRequest) -> bytes:
        """List the members, with the estimated round-trip time to each from this node or from `rtt_from`."""
        membership = self._membership
        members = membership.members()
        origin = text(request.args, "rtt_from") or membership.local_name
        if all(member.name != origin for member in members):
            raise ProblemError(404, f"rtt_from: no node is named {origin!r}")

        def with_round_trip(member: Member) -> dict[str, object]:
            return {**_member(member), "rtt_s": membership.rtt_s(origin, member.name)}

        listed = await self._listed(members, with_round_trip)
        return respond_json_bytes(request, f'{{"rtt_from": {json.dumps(origin)}, "members": {listed}}}'.encode())

    @app.route("/v1/fleet", methods=["GET"])
    @operation(
        Level.READ,
        "tellFleet",
        "Poll all nodes, and report the fleet's health",
        description=(
            "The node responds when all nodes are in sync, or after `within` seconds. All programs have the value"
            " if, in `programs`, `have` equals `connected`, `missing_have` equals `missing`, and `incomplete` is"
            " empty."
        ),
        success=response("the nodes, unhealthy ones first", ref("Fleet")),
        parameters=("within", "programs"),
    )
    async def fleet(self, request: IRequest) -> bytes:
        """Poll the hosts, and respond when all are in sync with this node or the wait is over."""
        time_max_s = seconds(request.args, "within", 0.0, SETTLE_TIME_MAX_S) or SETTLE_TIME_S
        await self._poller.settle(time_max_s, programs=is_true(request.args, "programs"))
        hosts = await self._serialize_hosts()
        return respond_json(request, {**hosts, "state": facts_of(self._store.current)})

    @app.route("/v1/targets", methods=["GET"])
    @operation(
        Level.READ,
        "listTargets",
        "List the nodes as targets for Prometheus (http_sd_configs)",
        description=(
            "Nodes that have left are omitted. Each tag of a node becomes a label, such as `__meta_onevalue_tag_role`."
        ),
        success=response("the nodes, also failed ones", ref("Targets")),
    )
    async def targets(self, request: IRequest) -> bytes:
        """List the nodes for Prometheus' http_sd_configs, including failed ones, so that alerts can name them."""
        membership = self._membership
        members = {member.name: member for member in [*membership.lost(), *membership.members()]}.values()
        ours = [member for member in members if http_url(member) and member.status is not Status.LEFT]
        return respond_json_bytes(request, (await self._listed(ours, _target)).encode())

    async def _listed(self, members: Sequence[Member], document_of: Callable[[Member], object]) -> str:
        """Encode a JSON list with one object per member, over several turns of the reactor."""
        encoded: list[str] = []
        for start in range(0, len(members), MEMBERS_PER_TURN):
            if start:
                await deferLater(self._clock, 0, lambda: None)
            encoded += [json.dumps(document_of(member)) for member in members[start : start + MEMBERS_PER_TURN]]
        return f"[{', '.join(encoded)}]"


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
    """Format a member as a Prometheus target. All labels but `__scheme__` exist only during relabelling."""
    scheme, _, place = (http_url(member) or "").partition("://")
    tags = {f"__meta_onevalue_tag_{re.sub('[^a-zA-Z0-9_]', '_', name)}": text for name, text in member.tags.items()}
    labels = {"__meta_onevalue_name": member.name, "__meta_onevalue_status": member.status.value}
    return {"targets": [place], "labels": {"__scheme__": scheme, **labels, **tags}}
