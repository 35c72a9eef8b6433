"""Routes about this node: /v1/status, and the probes /healthz and /readyz."""

from collections.abc import Sequence
from dataclasses import asdict

from twisted.web.iweb import IRequest

from onevalue.common.expiry import earliest_by_kind
from onevalue.common.members import count_by_status
from onevalue.health.report import HealthReport
from onevalue.store.state import State, context_of
from onevalue.web.context import Context
from onevalue.web.counters import LastChangingWrite, Traffic
from onevalue.web.extension import Extension
from onevalue.web.requests import is_true
from onevalue.web.responses import respond_json, respond_text
from onevalue.web.server.response_cache import ContactSample
from onevalue.web.views.hosts import serialize_health, serialize_warnings
from onevalue.web.views.merges import serialize_conflicts
from onevalue.web.views.overrides import serialize_overrides
from onevalue.web.views.stale_switches import StaleSwitches

STATUS_VALUE_SIZE_MAX = 1024  # The largest value that /v1/status includes. For a larger one it shows only the size.

NULL_WHEN_OFF = ("strict", "value_file", "rpc", "redis", "flagd")
"""Fields of /v1/status that clients expect even when their feature is disabled."""


class StatusRoutes:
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

    async def status(self, request: IRequest) -> bytes:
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
            "left_off": stale_switches,
            "value_size_max": context.value_size_max,
            "schema": None if context.writer.schema is None else context.writer.schema.facts,
            "cluster_size": context.cluster_size,
            "last_contact_s": self._contact.last_contact_s(),
            "journal": dict(context.journal.status()),
            "reactor": dict(context.lag().status),
            "engine": dict(context.membership.status()),
            "spread": dict(context.replicator.counters),
            "http": asdict(self._traffic),
            "exposure": list(context.exposure()),
            **dict.fromkeys(NULL_WHEN_OFF),
        }
        document |= _warnings_and_expiries(context.health)
        for feature in self._extensions:
            document |= feature.status()
            if feature.clients is not None:
                figures = feature.clients()
                document[figures.server] = figures.status
        return respond_json(request, document)

    def healthz(self, request: IRequest) -> bytes:
        return respond_text(request, b"ok\n")

    def readyz(self, request: IRequest) -> bytes:
        """Respond with 200, or with 503 and the reason while the node is catching up or stopping.

        The parameters `majority` and `writable` each add a requirement.
        """
        context = self._context
        unmet = self._unmet_requirement(request)
        if why := context.writer.not_ready or unmet:
            request.setResponseCode(503)
            return respond_text(request, f"{why}\n".encode())
        if disk := context.journal.problem:  # still 200: most clients only read, and this node can serve them
            return respond_text(request, f"ready, but writes are refused: {disk}\n".encode())
        if missed := context.health.missed():
            return respond_text(request, f"ready, but {missed}\n".encode())
        return respond_text(request, b"ready\n")

    def _unmet_requirement(self, request: IRequest) -> str | None:
        needs_majority = is_true(request.args, "majority")
        needs_writes = is_true(request.args, "writable")
        if not (needs_majority or needs_writes):
            return None
        fitness = self._context.health.fitness()
        if needs_majority and fitness.lacks_majority:
            return "this node does not reach a majority of the nodes"
        if needs_writes and not fitness.can_write:
            return f"writes are refused: {self._context.journal.problem}"
        return None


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
