"""GET /v1/fleet, the health of all hosts."""

from twisted.web.iweb import IRequest

from onevalue.web.context import Context
from onevalue.web.requests import is_true, seconds
from onevalue.web.responses import facts_of, respond_json
from onevalue.web.views.hosts import serialize_hosts

SETTLE_TIME_S = 1.0

SETTLE_TIME_MAX_S = 10.0


class FleetRoutes:
    def __init__(self, context: Context) -> None:
        self._context = context

    async def fleet(self, request: IRequest) -> bytes:
        """Poll the hosts, and respond when all are in sync with this node or the wait is over."""
        time_max_s = seconds(request.args, "within", 0.0, SETTLE_TIME_MAX_S) or SETTLE_TIME_S
        await self._context.poller.settle(time_max_s, programs=is_true(request.args, "programs"))
        hosts = await serialize_hosts(self._context)
        return respond_json(request, {**hosts, "state": facts_of(self._context.store.current)})
