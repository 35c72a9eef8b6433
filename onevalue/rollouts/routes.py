"""The routes of staged rollouts: begin a stage, take the rollout back, and report whether a program works with it."""

import re
from collections.abc import Collection
from functools import partial

from klein import Klein
from twisted.web.iweb import IRequest

from onevalue.common.errors import LocalProtocolError
from onevalue.common.members import EVENT_NAME, HTTP_TAG, VERSION_TAG, QueryRequest
from onevalue.rollouts.stages import NoRolloutError, begin_stage, end_rollout
from onevalue.store.holding import decode_holding
from onevalue.store.reports import REASON_SIZE_MAX, Report
from onevalue.store.stage import Stage, UnfitRolloutError
from onevalue.store.state import shortened
from onevalue.web.context import Context
from onevalue.web.requests import Body
from onevalue.web.responses import ProblemError, answer_json
from onevalue.web.write_request import condition_of, forced
from onevalue.web.writes import Writes

ETAG = r'^(W/)?"?[0-9a-f]{16}"?$'
"""The form of the ETag of /v1/value.json. Its quotes may be missing."""

ASK_TIME_MAX_S = 1.0
"""Seconds to wait until the hosts of a stage have said whether they know rollouts."""


class RolloutRoutes:
    """PUT and DELETE /v1/rollout, and POST /v1/applied."""

    def __init__(self, context: Context, writes: Writes) -> None:
        self._context = context
        self._writes = writes

    def add_to(self, app: Klein) -> None:
        """Register the routes on `app`."""
        app.route("/v1/rollout", methods=["PUT"])(self.begin_stage)
        app.route("/v1/rollout", methods=["DELETE"])(self.take_back)
        app.route("/v1/applied", methods=["POST"])(self.applied)

    async def begin_stage(self, request: IRequest) -> bytes:
        """Let programs on the hosts in `on` read `next`. Answer as PUT /v1/value does."""
        body = Body(request, ("on", "next"))
        stage = Stage(tuple(dict.fromkeys(body.texts("on"))), body.optional("next", (dict,), {}))
        if not stage.on or not body.has("next"):
            raise ProblemError(400, "a stage has the names of hosts in `on`, and the new value, an object, in `next`")
        if not set(stage.on).isdisjoint(self._context.health.voters):
            raise ProblemError(409, "a stage has no voters: they get the change last, or nobody could take it back")
        self._context.writer.drafts.of(dict(stage.next))  # if it is too large, do not ask other hosts first
        if not await self._can_read(stage.on):
            raise ProblemError(
                409,
                "none of these hosts would read the new value: each is no member, a Serf agent, or a node of an early"
                " version without rollouts",
            )
        write = partial(begin_stage, self._context.writer, stage, condition_of(request), force=forced(request))
        try:
            return await self._writes.carry_out(request, write)
        except UnfitRolloutError as error:
            raise ProblemError(409, str(error), extras={"current": self._context.store.current}) from None

    async def _can_read(self, names: Collection[str]) -> bool:
        """Return whether one of these hosts can have a new value before all others. Who does not answer perhaps can."""
        context, membership = self._context, self._context.membership
        if context.name in names or context.writer.not_ready or membership.trouble():
            return True  # a node that is not ready may not know the members yet, and the writer says why
        nodes = [each for each in membership.members() if each.name in names and HTTP_TAG in each.tags]
        if any(VERSION_TAG in each.tags for each in nodes):
            return True
        if not nodes:
            return False
        try:
            asked = await membership.query(QueryRequest(EVENT_NAME, timeout_s=ASK_TIME_MAX_S))
        except LocalProtocolError:  # too many queries are under way
            return True
        holdings = {name: decode_holding(answer) for name, answer in asked.answers}
        old = [name for name, each in holdings.items() if each is None or not each.knows_stages]
        return any(each.name not in old for each in nodes)

    async def take_back(self, request: IRequest) -> bytes:
        """Let programs on all hosts read the old value again. Answer as PUT /v1/value does."""
        write = partial(end_rollout, self._context.writer, None, condition_of(request))
        try:
            return await self._writes.carry_out(request, write)
        except NoRolloutError as error:
            raise ProblemError(404, str(error)) from None

    def applied(self, request: IRequest) -> bytes:
        """Take the report of a program on this host."""
        body = Body(request, ("etag", "ok", "reason"))
        etag, ok = body.text("etag"), body.optional("ok", (bool,), None)
        if not re.fullmatch(ETAG, etag):
            raise ProblemError(400, "etag must be the ETag that GET /v1/value.json has answered with")
        if ok is None:
            raise ProblemError(400, "ok is missing: true if the program has applied the value, else false")
        reason = "".join(char if char.isprintable() else " " for char in body.optional("reason", (str,), ""))
        context, tag = self._context, etag.removeprefix("W/").strip('"')
        report = Report(tag, ok, shortened(reason, REASON_SIZE_MAX), is_anonymous=context.access.is_anonymous(request))
        stage = context.store.current.stage
        # Outside the stage no program has read the new value. If kept, such a report would count in a later stage.
        if stage is None or tag != stage.next_tag or context.name in stage.on:
            context.applied.take(report)
        return answer_json(request, report.to_json())
