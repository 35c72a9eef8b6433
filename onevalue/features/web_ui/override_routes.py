"""The route behind the web UI's buttons that end an override now, or later.

A PATCH cannot do either: it would also end the overrides beneath, and its TTL counts from now.
"""

from functools import partial

from klein import Klein
from twisted.web.iweb import IRequest

from onevalue.common.errors import ConflictError, InputError
from onevalue.document.key_tags import KeyTag
from onevalue.document.paths import Path, leaves, patched, path_text
from onevalue.features.schedules.described_forecasts import DescribedForecasts
from onevalue.features.schedules.timetable import overrides_of
from onevalue.features.web_ui.edits.overrides import layer_at, repeating_override
from onevalue.features.web_ui.edits.plans import Plan, keeping_rules_whole
from onevalue.features.web_ui.preview_routes import path_in
from onevalue.flags.controls import flag_around
from onevalue.store.crdt.local_writes import Intent
from onevalue.store.state import State
from onevalue.store.store import Store
from onevalue.web.openapi.builders import CREDIT, ref, response
from onevalue.web.requests import Body
from onevalue.web.responses import ProblemError
from onevalue.web.router import Level, operation
from onevalue.web.writes.execution import Write, Writes
from onevalue.web.writes.options import forced, key_tags_of, ttl_of
from onevalue.writing.options import WriteOptions
from onevalue.writing.writer import Writer


class OverrideRoutes:
    app = Klein()

    def __init__(self, store: Store, writer: Writer, writes: Writes, forecasts: DescribedForecasts) -> None:
        self._store = store
        self._writer = writer
        self._writes = writes
        self._forecasts = forecasts

    @app.route("/v1/page/end", methods=["POST"])
    @operation(
        Level.SCOPED_WRITE,
        "endOverride",
        "Internal: end one override of a key, or with `for`, extend the key's value by that time",
        success=response("the state that was written", ref("WrittenState")),
        failures=(409, 412, 422, 503, 504),
        parameters=("Prefer", "force", "for", "if_key", *CREDIT),
        body="OverrideEnd",
    )
    async def end(self, request: IRequest) -> bytes:
        state = self._store.current
        extension_s = ttl_of(request, strict=state.is_strict)
        body = Body(request, ("path",) if extension_s else ("path", "timer"))
        path = path_in(body)
        key_tags = key_tags_of(request)
        if key_tags and not extension_s:
            raise ProblemError(400, "if_key needs for")
        self._writes.check_parameters(request)
        try:
            if extension_s:
                write = self._extension(state, path, extension_s, key_tags)
            else:
                write = partial(self._writer.end_overrides, layer_at(state, path, body.text("timer")))
        except InputError as error:
            raise ProblemError(409, str(error)) from None
        return await self._writes.execute(request, write, WriteOptions(force=forced(request)))

    def _extension(self, state: State, path: Path, extension_s: float, key_tags: list[KeyTag]) -> Write:
        patch = keeping_rules_whole(state, Plan(repeating_override(state, path))).patch
        named = [key for key, _ in leaves(patch)]
        intent = Intent(named, self._forecasts.extended_ttl(state, path, extension_s))
        flag = flag_around(state.value, path)

        def make(base: State) -> State:
            # `base` is newer than `state` if another write still waits for the disk.
            has_same_overrides = {*overrides_of(base, flag)} == {*overrides_of(state, flag)}
            if not (has_same_overrides and all(tag.matches(base.value) for tag in key_tags)):
                raise ConflictError(f"{path_text(path)} has changed since it was read")
            return self._writer.drafts.of_change(patched(base.value, patch), base).without_stage

        return lambda options: self._writer.derive(make, options.permitted, intent)
