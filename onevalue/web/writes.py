"""Carry out the writes of HTTP clients: credit them, write, wait for other nodes (`?ack=`), and answer."""

from collections.abc import Callable, Coroutine, Sequence
from typing import Any

from twisted.internet.defer import Deferred, ensureDeferred
from twisted.web.iweb import IRequest

from onevalue.common.errors import BusyError
from onevalue.document.values import Value
from onevalue.replication.acknowledgements import Confirmed
from onevalue.store.crdt.merging import stands
from onevalue.store.state import State
from onevalue.web.context import Context
from onevalue.web.responses import ProblemError, answer_json_bytes, state_text
from onevalue.web.views.overrides import serialize_timer_changes
from onevalue.web.write_request import Quorum, credit_of, quorum_of

Write = Callable[..., Deferred[State] | Coroutine[Any, Any, State]]
"""Takes author and message, writes, and gives the state."""


class Writes:
    """Carries out the writes of all routes that change the value.

    Attributes:
        judges: return what keeps other programs from using a value. The answer tells it to the client.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self.judges: list[Callable[[Value], Sequence[str]]] = []

    def carry_out(self, request: IRequest, write: Write) -> Deferred[bytes]:
        """Call `write` with author and message. Answer when enough nodes hold the state that it returns."""
        context = self._context
        quorum = quorum_of(request, context.cluster_size)
        author, message = credit_of(request, context.access)
        if quorum is not None and not context.replicator.confirms:
            raise ProblemError(503, "too many writes wait for other nodes; nothing was written", {"Retry-After": "1"})
        written = ensureDeferred(write(author=author, message=message))
        if quorum is None:  # most writes; a coroutine would take a twentieth of their time
            return written.addCallback(self._answer_alone, request)
        return ensureDeferred(self._answer_with_others(written, request, quorum, context.now + quorum.timeout_s))

    def _answer_alone(self, state: State, request: IRequest) -> bytes:
        store = self._context.store  # a state of another node may have come during the commit
        superseded = not stands(state, store.writer, store.current)
        return self._answer(request, state, {"superseded_by": store.current} if superseded else {})

    async def _answer_with_others(
        self, written: Deferred[State], request: IRequest, quorum: Quorum, until: float
    ) -> bytes:
        state = await written
        return self._answer(request, state, _judge(state, await self._confirmed(state, quorum, until)))

    def _confirmed(self, state: State, quorum: Quorum, until: float) -> "Deferred[Confirmed]":
        """Return a Deferred that fires when enough nodes hold the state, or at `until`, with the outcome."""
        done: Deferred[Confirmed] = Deferred()

        def later(confirmed: Confirmed) -> None:
            # An observer of the store calls this, and must not write. The client's next request may, so answer later.
            self._context.clock.callLater(0, done.callback, confirmed)

        try:
            self._context.replicator.confirm(
                state,
                quorum.nodes,
                by_all=quorum.by_all,
                until=until,
                done=later,
                durable=self._context.journal.durable is not None,
            )
        except BusyError as error:
            raise ProblemError(504, f"{error}; the write stands here", extras={"written": state}) from None
        return done

    def _answer(self, request: IRequest, state: State, more: dict[str, object]) -> bytes:
        # After a PUT, RFC 9110, 9.3.4, allows no ETag: the answer tells more than was sent. But programs take the tag
        # for their next If-Match from here, and without it they would write over the changes of others.
        request.setHeader(b"ETag", f'"{state.tag}"'.encode())
        facts = {"node": self._context.name, "last_contact_s": self._context.membership.last_contact_s()}
        if warnings := [each for judge in self.judges for each in judge(state.newest)]:
            more = {**more, "warnings": warnings}
        if (changes := self._context.writer.timer_changes.get(state)) is not None:
            more = {**more, "timers": serialize_timer_changes(changes, self._context.countdown)}
        return answer_json_bytes(request, state_text(state, {**facts, **more}))


def _judge(state: State, confirmed: Confirmed) -> dict[str, object]:
    """Return what the answer says about the other nodes.

    Raises:
        ProblemError: 409 if another write won the generation, 504 if too few nodes hold the write in time.
    """
    acks = {"needed": confirmed.needed, "held": confirmed.held}
    if confirmed.winner is not None:
        detail = f"another value won generation {state.generation}: {confirmed.winner.tag}"
        raise ProblemError(409, detail, extras={"winner": confirmed.winner, "written": state})
    if confirmed.held < confirmed.needed:
        detail = f"{confirmed.held} of {confirmed.needed} nodes hold the write by now; it stands, and goes on spreading"
        raise ProblemError(504, detail, extras={"acks": acks, "written": state})
    above = confirmed.superseded_by
    return {"acks": acks} | ({} if above is None else {"superseded_by": above})
