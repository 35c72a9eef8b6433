"""GET /v1/fleet: the health of all hosts, polled on demand."""

from klein import Klein
from twisted.web.iweb import IRequest

from onevalue.web.context import Context
from onevalue.web.requests import seconds
from onevalue.web.responses import facts_of, respond_json
from onevalue.web.views.hosts import serialize_hosts

SETTLE_TIME_S = 1.0
"""The default time to wait for all hosts to report that they are in sync."""

SETTLE_TIME_MAX_S = 10.0
"""The longest wait that a client may request."""


class FleetRoutes:
    """GET /v1/fleet."""

    def __init__(self, context: Context) -> None:
        self._context = context

    def add_to(self, app: Klein) -> None:
        """Register the route on `app`."""
        app.route("/v1/fleet", methods=["GET"])(self.fleet)

    async def fleet(self, request: IRequest) -> bytes:
        """Poll the hosts, and respond when all are in sync with this node or the wait is over."""
        time_max_s = seconds(request.args, "within", 0.0, SETTLE_TIME_MAX_S) or SETTLE_TIME_S
        await self._context.inquiry.settle(time_max_s)
        hosts = await serialize_hosts(self._context)
        return respond_json(request, {**hosts, "state": facts_of(self._context.store.current)})
