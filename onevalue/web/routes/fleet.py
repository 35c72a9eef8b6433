"""GET /v1/fleet: how all hosts are. They are asked when somebody looks."""

from klein import Klein
from twisted.web.iweb import IRequest

from onevalue.web.context import Context
from onevalue.web.requests import seconds
from onevalue.web.responses import answer_json, facts_of
from onevalue.web.views.hosts import serialize_hosts

SETTLE_TIME_S = 1.0
"""Seconds to wait until all hosts have said that they hold the value, unless the client says something else."""

SETTLE_TIME_MAX_S = 10.0
"""Longest time that a client may ask for."""


class FleetRoutes:
    """GET /v1/fleet."""

    def __init__(self, context: Context) -> None:
        self._context = context

    def add_to(self, app: Klein) -> None:
        """Register the route on `app`."""
        app.route("/v1/fleet", methods=["GET"])(self.fleet)

    async def fleet(self, request: IRequest) -> bytes:
        """Ask the hosts what they hold. Answer when all have the value of this node, or time is up."""
        time_max_s = seconds(request.args, "within", 0.0, SETTLE_TIME_MAX_S) or SETTLE_TIME_S
        await self._context.inquiry.settle(time_max_s)
        told = await serialize_hosts(self._context)
        return answer_json(request, {**told, "state": facts_of(self._context.store.current)})
