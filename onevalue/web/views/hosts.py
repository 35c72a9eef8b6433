"""Serialize fleet health for GET /v1/fleet and the `hosts` event of /v1/live."""

from twisted.internet.task import deferLater

from onevalue.common.membership.members import (
    CALLS_TAG,
    CLUSTER_TAG,
    HAS_LEFT,
    HTTP_TAG,
    VERSION_TAG,
    Member,
    reported_version,
)
from onevalue.common.monitoring.problems import Problem
from onevalue.common.types import GOSSIP_PORT_DEFAULT, host_port
from onevalue.health.checks import Health
from onevalue.health.hosts import Hosts
from onevalue.replication.peers import http_url
from onevalue.web.context import Context
from onevalue.web.views.programs import serialize_programs

MEMBERS_LISTED_MAX = 400  # Further nodes are counted, not listed.

MEMBERS_PER_TURN = 50  # members encoded per turn of the reactor, which takes about 2 ms
URGENT = ("down", "suspect", "behind", "leaving")


async def serialize_hosts(context: Context) -> dict[str, object]:
    """Return the health of this node and the fleet, and the members: unhealthy ones first, then this node."""
    fleet = context.fleet
    health = context.health.health(asked=True)
    hosts = health.hosts
    members = fleet.members()
    stage = context.store.current.stage
    known = {member.name for member in members}
    absent = {name: why for name, why in hosts.absent.items() if name not in known}
    urgent = [_absent(name, why) for name, why in absent.items()]
    here: list[dict[str, object]] = []
    others: list[dict[str, object]] = []
    for start in range(0, len(members), MEMBERS_PER_TURN):
        if start:
            await deferLater(context.clock, 0, lambda: None)
        for member in members[start : start + MEMBERS_PER_TURN]:
            name = member.name
            condition = fleet.condition(member)
            reasons = {"failed": hosts.failing.get(name), "trouble": _problem(context, hosts, name)}
            unhealthy = condition in URGENT or any(why is not None for why in reasons.values())
            chosen = here if name == context.name else others
            if unhealthy:
                chosen = urgent
            if len(chosen) < MEMBERS_LISTED_MAX:
                on = None if stage is None else name in stage.on
                chosen.append(_member(context, member, condition) | _known(in_stage=on, **reasons))
    return {
        "name": context.name,
        "cluster": context.cluster_name,
        "version": context.version,
        "headline": {"level": health.level, "text": health.text, "more": health.more},
        "health": serialize_health(health),
        **serialize_warnings(context.health.fleet_advisories()),
        "not_ready": context.writer.not_ready or context.journal.problem,
        "exposure": context.health.exposure(),
        "expected": hosts.count,
        "have": hosts.have,
        "asked": hosts.asked,
        "programs": serialize_programs(context.program_count, hosts),
        "count": len(members) + len(absent),
        "members": [*urgent, *here, *others][:MEMBERS_LISTED_MAX],
    }


def serialize_health(health: Health) -> dict[str, object]:
    problems = [
        {"text": problem.text, "mend": problem.remedy, "here": problem.here, "waits": problem.waits}
        for problem in health.problems
    ]
    return {"level": health.level, "troubles": problems}


def serialize_warnings(advisories: list[Problem]) -> dict[str, object]:
    if not advisories:
        return {}
    return {"warnings": [{"text": advisory.text, "mend": advisory.remedy} for advisory in advisories]}


def _problem(context: Context, hosts: Hosts, name: str) -> str | None:
    if name == context.name:
        return context.journal.problem or context.health.warning() or None
    absence = hosts.absent.get(name, HAS_LEFT)
    if reported := hosts.stuck.get(name) or hosts.warnings.get(name):
        return reported
    return None if absence == HAS_LEFT else absence


def _member(context: Context, member: Member, condition: str) -> dict[str, object]:
    membership = context.membership
    rtt_s = membership.rtt_s(membership.local_name, member.name)
    downtime_s = context.fleet.downtime_s(member.name)
    version = reported_version(member.tags) if member.is_present else None
    return {
        "name": member.name,
        "address": member.address if member.port == GOSSIP_PORT_DEFAULT else host_port(*member.gossip_address),
        "http": http_url(member),
        "tags": {
            name: text
            for name, text in member.tags.items()
            if name not in {HTTP_TAG, VERSION_TAG, CALLS_TAG, CLUSTER_TAG}
        },
        "condition": condition,
        "since": None if downtime_s is None else round(context.wall_clock() - downtime_s),
        "rtt_s": None if rtt_s is None else float(f"{rtt_s:.0e}"),  # one digit, so that it seldom changes
        **_known(version=None if version == context.version else version),
    }


def _absent(name: str, why: str) -> dict[str, object]:
    nothing: dict[str, object] = {"address": "", "http": None, "tags": {}, "since": None, "rtt_s": None}
    return {"name": name, "condition": "absent", "trouble": why, **nothing}


def _known(**fields: object) -> dict[str, object]:
    """Return the fields that are not None, which keeps most members' entries short."""
    return {name: value for name, value in fields.items() if value is not None}
