"""The route behind the web UI's button that ends an override. A PATCH would also end the overrides beneath it."""

from functools import partial

from klein import Klein
from twisted.web.iweb import IRequest

from onevalue.common.errors import InputError
from onevalue.features.web_ui.edits.overrides import layer_at
from onevalue.features.web_ui.preview_routes import path_in
from onevalue.store.store import Store
from onevalue.web.openapi.builders import CREDIT, ref, response
from onevalue.web.requests import Body
from onevalue.web.responses import ProblemError
from onevalue.web.router import Level, operation
from onevalue.web.writes.execution import Writes
from onevalue.web.writes.options import forced
from onevalue.writing.options import WriteOptions
from onevalue.writing.writer import Writer


class OverrideRoutes:
    app = Klein()

    def __init__(self, store: Store, writer: Writer, writes: Writes) -> None:
        self._store = store
        self._writer = writer
        self._writes = writes

    @app.route("/v1/page/end", methods=["POST"])
    @operation(
        Level.SCOPED_WRITE,
        "endOverride",
        "Internal: end one override of a key, and keep its others",
        success=response("the state that was written", ref("WrittenState")),
        failures=(409, 412, 422, 503, 504),
        parameters=("force", *CREDIT),
        body="OverrideEnd",
    )
    async def end(self, request: IRequest) -> bytes:
        body = Body(request, ("path", "timer"))
        path = path_in(body)
        timer = body.text("timer")
        self._writes.check_parameters(request)
        try:
            layer = layer_at(self._store.current, path, timer)
        except InputError as error:
            raise ProblemError(409, str(error)) from None
        write = partial(self._writer.end_overrides, layer)
        return await self._writes.execute(request, write, WriteOptions(force=forced(request)))
