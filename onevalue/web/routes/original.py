"""The original Go program's routes, /get, /set/VALUE and /notify, for curl, scripts and old nodes.

As in the original, they accept any method and respond in text/plain. A malformed request gets 400 with the reason. In
addition, OneValue nodes exchange states through `POST /notify`, which is signed if the cluster has a key.
"""

from twisted.logger import Logger
from twisted.web.iweb import IRequest

from onevalue.common.errors import UndecipherableError
from onevalue.common.log_text import shown
from onevalue.common.logs import LimitedLog
from onevalue.common.types import GENERATION_MAX, Generation
from onevalue.document.values import VALUE_MAX, VALUE_MIN
from onevalue.replication.http_exchange import handle_sync_request
from onevalue.replication.signing import NONCE_HEADER, SIGNATURE_HEADER
from onevalue.store.state import State
from onevalue.web.context import Context
from onevalue.web.program_streams import note_unnamed_read
from onevalue.web.requests import header, parse_integer
from onevalue.web.responses import ProblemError, respond_json_bytes, respond_text, state_text
from onevalue.web.security import log_refusal
from onevalue.web.server.response_cache import mark_cacheable
from onevalue.web.write_request import with_client

PUSHED_GENERATION_MAX = GENERATION_MAX - 1
"""The largest generation that `/notify/VALUE/GENERATION` accepts. GENERATION_MAX would block all further writes.

A larger number gets status 400.
"""


class OriginalRoutes:
    _log = Logger(namespace="onevalue.web")

    def __init__(self, context: Context) -> None:
        self._context = context
        self._refusals = LimitedLog(self._log, context.clock.seconds)

    def get_value(self, request: IRequest) -> bytes:
        note_unnamed_read(self._context.programs, request)
        mark_cacheable(request)
        return respond_text(request, self._context.store.here.text)

    async def set_value(self, request: IRequest, new_value: str) -> bytes:
        """Write an integer, and echo it once it is on disk."""
        value = parse_integer(new_value, "the value", VALUE_MIN, VALUE_MAX)
        await self._context.writer.write(value, with_client(request, self._context.access))
        return respond_text(request, b"%d" % value)

    def notify_original(self, request: IRequest, value: str, generation: str) -> bytes:
        """Accept a state from an original Go program. Respond with this node's state, and whether it changed."""
        if self._context.signer.requires_signatures:  # an original Go program cannot sign its push
            raise self._refusal(
                request,
                "originals_refused",
                "this cluster has a key, so it accepts states only through a signed POST /notify;"
                " to write a value, use /set/VALUE or PUT /v1/value",
            )
        state = State(
            Generation(parse_integer(generation, "the generation", 0, PUSHED_GENERATION_MAX)),
            parse_integer(value, "the value", VALUE_MIN, VALUE_MAX),
        )
        outcome = self._context.replicator.receive_original(state, self._context.now)
        if outcome.changed:
            self._log.info(
                "NewVal: {value} Gen: {generation} Notifier: {notifier}",
                value=state.value,
                generation=state.generation,
                notifier=shown(request.args.get(b"notifier", [b""])[0].decode("utf-8", "replace")),
            )
        result = {"changed": outcome.changed, "refused": outcome.refused}
        return respond_json_bytes(request, state_text(self._context.store.current, result))

    async def notify(self, request: IRequest) -> bytes:
        nonce = header(request, NONCE_HEADER)
        signature = header(request, SIGNATURE_HEADER)
        context = self._context
        body = request.content.read()
        try:
            response, headers = await handle_sync_request(
                context.replicator, context.signer, context.journal, nonce, signature, body, context.now
            )
        except UndecipherableError as error:
            raise self._refusal(request, "statements_unauthenticated", str(error)) from None
        for name, value in headers.items():
            request.setHeader(name.encode(), value.encode())
        return respond_json_bytes(request, response)

    def _refusal(self, request: IRequest, counter: str, detail: str) -> ProblemError:
        self._context.replicator.counters[counter] += 1
        log_refusal(self._refusals, request, detail)
        return ProblemError(403, detail)
