"""Serialize the status of this node for GET /v1/status."""

from collections.abc import Sequence
from dataclasses import asdict

from onevalue.common.membership.members import count_by_status
from onevalue.common.security.expiry import earliest_by_kind
from onevalue.health.report import HealthReport
from onevalue.store.state import State, context_of
from onevalue.web.context import Context
from onevalue.web.counters import LastChangingWrite, Traffic
from onevalue.web.extension import Extension
from onevalue.web.server.response_cache import ContactSample
from onevalue.web.views.dropped_raises import serialize_dropped_raises
from onevalue.web.views.hosts import serialize_health, serialize_warnings
from onevalue.web.views.merges import serialize_conflicts
from onevalue.web.views.overrides import serialize_overrides
from onevalue.web.views.stale_switches import StaleSwitches

STATUS_VALUE_SIZE_MAX = 1024  # The largest value that /v1/status includes. For a larger one it shows only the size.

NULL_WHEN_OFF = ("strict", "value_file", "rpc", "redis", "flagd")
"""Fields of /v1/status that clients expect even when their feature is disabled."""


class StatusView:
    def __init__(
        self,
        context: Context,
        extensions: Sequence[Extension],
        contact: ContactSample,
        traffic: Traffic,
        last_change: LastChangingWrite,
        stale_switches: StaleSwitches,
    ) -> None:
        self._context = context
        self._extensions = extensions
        self._contact = contact
        self._traffic = traffic
        self._last_change = last_change
        self._stale_switches = stale_switches

    async def serialize(self) -> dict[str, object]:
        stale_switches = await self._stale_switches.serialize()
        context = self._context
        changed = self._last_change.state
        members = context.membership.members()
        counts = {status.value: count for status, count in count_by_status(members).items()}
        document = {
            "name": context.name,
            "version": context.version,
            "uptime_s": round(max(0.0, context.now - context.started_s), 3),
            "health": serialize_health(context.health.health()),
            "ready": context.writer.not_ready is None,
            "not_ready": context.writer.not_ready,
            "learning": context.replicator.learning,
            "members": {**counts, "suspect": sum(member.suspect for member in members)},
            "state": _shown(context.store.current),
            "changed": {**changed.facts(), "tag": changed.tag},
            "lost": serialize_conflicts(context.store.current),
            "possibly_lost": context_of(context.store.current).possibly_lost,
            "temporary": serialize_overrides(context.store.current, context.countdown),
            "dropped_raises": serialize_dropped_raises(context.store.current),
            "left_off": stale_switches,
            "value_size_max": context.value_size_max,
            "schema": None if context.writer.schema is None else context.writer.schema.facts,
            "cluster_size": context.fleet.cluster_size,
            "last_contact_s": self._contact.last_contact_s(),
            "journal": dict(context.journal.status()),
            "reactor": dict(context.lag().status),
            "engine": dict(context.membership.status()),
            "spread": dict(context.replicator.counters),
            "http": asdict(self._traffic),
            "exposure": context.health.exposure(),
            **dict.fromkeys(NULL_WHEN_OFF),
        }
        document |= _warnings_and_expiries(context.health)
        for feature in self._extensions:
            document |= feature.status()
            if feature.clients is not None:
                figures = feature.clients()
                document[figures.server] = figures.status
        return document


def _warnings_and_expiries(health: HealthReport) -> dict[str, object]:
    fields = serialize_warnings(health.advisories())
    if earliest := earliest_by_kind(health.expiries()).values():
        fields["expiries"] = [
            {"kind": expiry.kind, "subject": expiry.subject, "expires": expiry.expires} for expiry in earliest
        ]
    return fields


def _shown(state: State) -> dict[str, object]:
    """Return the state as JSON, with the size of its value, and without the value if that is large."""
    size = len(state.text)
    shown: dict[str, object] = {**state.to_json(), "tag": state.tag, "value_size": size}
    if size > STATUS_VALUE_SIZE_MAX:
        del shown["value"]
    return shown
