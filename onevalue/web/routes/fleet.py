"""GET /v1/fleet, the health of all hosts, and POST /v1/heartbeat, by which programs report theirs."""

from twisted.web.iweb import IRequest

from onevalue.common.host_counts import remote_host
from onevalue.health.progress import STATES
from onevalue.web.context import Context
from onevalue.web.requests import Body, is_true, seconds
from onevalue.web.responses import ProblemError, facts_of, respond_json
from onevalue.web.views.hosts import serialize_hosts

SETTLE_TIME_S = 1.0

SETTLE_TIME_MAX_S = 10.0

RECEIPTS_PER_S = 1000  # programs are told to pause between receipts, so that frequent writes cause about this many


class FleetRoutes:
    def __init__(self, context: Context) -> None:
        self._context = context

    async def fleet(self, request: IRequest) -> bytes:
        """Poll the hosts, and respond when all are in sync with this node or the wait is over."""
        time_max_s = seconds(request.args, "within", 0.0, SETTLE_TIME_MAX_S) or SETTLE_TIME_S
        await self._context.poller.settle(time_max_s, programs=is_true(request.args, "programs"))
        hosts = await serialize_hosts(self._context)
        return respond_json(request, {**hosts, "state": facts_of(self._context.store.current)})

    def heartbeat(self, request: IRequest) -> bytes:
        body, programs = Body(request, ("id", "program", "state", "tag")), self._context.programs
        if body.has("tag"):
            if not programs.confirm(body.text("id"), body.text("tag")):
                raise ProblemError(409, "this node has no stream with that id; send the receipt to the node that has")
            return respond_json(request, {"pause_s": len(programs) / RECEIPTS_PER_S})
        if (state := body.text("state")) not in STATES:
            raise ProblemError(400, f"state must be one of {', '.join(STATES)}")
        programs.report(body.text("id"), body.text("program"), remote_host(request.getClientAddress()) or "", state)
        return respond_json(request, {})
