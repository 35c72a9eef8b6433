"""Execute the writes of HTTP clients: record the author, write, await acknowledgements (`?ack=`), and respond."""

from collections.abc import Callable, Coroutine
from dataclasses import replace
from typing import Any

from twisted.internet.defer import Deferred, ensureDeferred
from twisted.web.iweb import IRequest

from onevalue.common.errors import BusyError
from onevalue.replication.acknowledgements import Confirmed
from onevalue.store.crdt.merging import is_intact
from onevalue.store.state import State
from onevalue.store.write_options import DEFAULTS, WriteOptions
from onevalue.web.context import Context
from onevalue.web.requests import is_own_client
from onevalue.web.responses import ProblemError, respond_json, respond_state
from onevalue.web.reviews import Reviews
from onevalue.web.views.overrides import serialize_timer_changes
from onevalue.web.write_request import Quorum, quorum_of, with_client

Write = Callable[[WriteOptions], Deferred[State] | Coroutine[Any, Any, State]]


class Writes:
    """Executes the writes of all routes that change the value."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.reviews = Reviews(context)

    def check_parameters(self, request: IRequest) -> None:
        """Raise the 400 that `execute` would, for a route that checks its precondition earlier (RFC 9110, 13.2.1)."""
        quorum_of(request, self._context.cluster_size)
        with_client(request, self._context.access)

    def execute(self, request: IRequest, write: Write, options: WriteOptions = DEFAULTS) -> Deferred[bytes]:
        """Call `write` on behalf of the client, and respond when enough nodes have acknowledged the new state."""
        context = self._context
        quorum = quorum_of(request, context.cluster_size)
        options = with_client(request, context.access, options)
        if quorum is not None and not context.replicator.confirms:
            raise ProblemError(503, "too many writes await acknowledgements; nothing was written", {"Retry-After": "1"})
        base = context.store.current
        written = ensureDeferred(write(options))
        if quorum is None:  # the common case; a coroutine would add 5 % to its cost
            return written.addCallback(self._respond_unreplicated, base, request)
        until = context.now + quorum.timeout_s
        return ensureDeferred(self._respond_after_acks(written, base, request, quorum, until))

    async def dry_run(self, request: IRequest, write: Write, options: WriteOptions) -> bytes:
        """Like `execute`, for a write by `Writer.dry_run()`. Respond with the value that it would produce."""
        access = self._context.access
        options = with_client(request, access, options)
        authorizer = access.dry_run_authorizer_of(request)
        base = self._context.store.current
        state = await write(replace(options, authorizer=authorizer))
        request.setHeader(b"ETag", f'"{base.tag}"'.encode())
        scope = {} if authorizer is None else authorizer.describe()
        fields = self.reviews.of_dry_run(base, state, is_for_command=is_own_client(request))
        return respond_json(request, {"value": state.newest, **fields, "scope": scope})

    def _respond_unreplicated(self, state: State, base: State, request: IRequest) -> bytes:
        store = self._context.store  # another node's state may have arrived during the commit
        superseded = not is_intact(state, store.writer, store.current)
        return self._respond(request, state, base, {"superseded_by": store.current} if superseded else {})

    async def _respond_after_acks(
        self, written: Deferred[State], base: State, request: IRequest, quorum: Quorum, until: float
    ) -> bytes:
        state = await written
        confirmed = await self._confirmed(state, quorum, until)
        fields = _ack_fields(state, confirmed, self._committed_fields(state), has_disk=self._has_disk)
        return self._respond(request, state, base, fields)

    @property
    def _has_disk(self) -> bool:
        return self._context.journal.durable is not None

    def _committed_fields(self, state: State) -> dict[str, object]:
        """Return the fields of an error response to a write that is committed nevertheless."""
        return {"written": state, "write_id": self._context.write_id_of(state)}

    def _confirmed(self, state: State, quorum: Quorum, until: float) -> "Deferred[Confirmed]":
        """Return a Deferred that fires with the outcome when enough nodes acknowledge the state, or at `until`."""
        done: Deferred[Confirmed] = Deferred()

        def later(confirmed: Confirmed) -> None:
            # This runs in a store observer, which must not write. The client's next request might, so defer it.
            self._context.clock.callLater(0, done.callback, confirmed)

        try:
            self._context.replicator.confirm(
                state,
                quorum.nodes,
                by_all=quorum.by_all,
                until=until,
                done=later,
                durable=self._has_disk,
            )
        except BusyError as error:
            raise ProblemError(
                504, f"{error}; the write is committed on this node", extras=self._committed_fields(state)
            ) from None
        return done

    def _respond(self, request: IRequest, state: State, base: State, more: dict[str, object]) -> bytes:
        # RFC 9110, 9.3.4, forbids an ETag here, because the response differs from what was PUT. But clients take the
        # tag for their next If-Match from it, and would otherwise overwrite concurrent changes.
        request.setHeader(b"ETag", f'"{state.tag}"'.encode())
        facts = {"node": self._context.name, "last_contact_s": self._context.membership.last_contact_s()}
        more = {"write_id": self._context.write_id_of(state), **more, **self.reviews.of_write(base, state)}
        if (changes := self._context.writer.timer_changes.get(state)) is not None:
            more = {**more, "timers": serialize_timer_changes(changes, self._context.countdown)}
        return respond_state(request, state, {**facts, **more})


def _ack_fields(
    state: State, confirmed: Confirmed, error_fields: dict[str, object], *, has_disk: bool
) -> dict[str, object]:
    """Return the response fields about acknowledgements.

    Raises:
        ProblemError: 409 if a concurrent write won, 504 if too few nodes acknowledged in time.
    """
    acks = {"needed": confirmed.needed, "held": confirmed.held}
    if confirmed.winner is not None:
        detail = f"a concurrent write won generation {state.generation}: {confirmed.winner.tag}"
        raise ProblemError(409, detail, extras={"winner": confirmed.winner, **error_fields})
    if confirmed.held < confirmed.needed:
        count = f"{confirmed.held} of {confirmed.needed} nodes have the write on disk"
        if has_disk:
            detail = f"{count} so far; it is committed and still replicating"
        else:
            detail = (
                f"{count}. Nodes without a disk never count, and this node runs with --no-journal. "
                "The write is applied and replicates as usual; omit ack, or give the nodes a --data-dir"
            )
        raise ProblemError(504, detail, extras={"acks": acks, **error_fields})
    if confirmed.superseded_by is None:
        return {"acks": acks}
    return {"acks": acks, "superseded_by": confirmed.superseded_by}
