"""The writes of `onevalue rollout` for a rollout without an id, used when the cluster has nodes of earlier releases.

Each write is a compare-and-swap on the tag of the previous one, so any other write ends the rollout. A write whose
response was lost, or that was interrupted, may still be committed later. `restore` therefore supersedes every write
that was sent.
"""

import time

from onevalue.cli.writing import author
from onevalue.client.failover import Request
from onevalue.client.nodes import Nodes
from onevalue.client.responses import Document, Reading, reading, reading_of
from onevalue.client.write_request import write_request
from onevalue.common.errors import (
    ClientError,
    ConditionFailedError,
    OutcomeOpenError,
    RefusedError,
    RemoteProtocolError,
    UnreachableError,
)
from onevalue.common.types import Generation
from onevalue.document.values import Value, canonical
from onevalue.features.rollouts.plan import without_epoch
from onevalue.store.stage import Stage, staged
from onevalue.store.state import State

OUTCOME_TIME_MAX_S = 30.0
"""How long to keep trying to learn the outcome of a write."""

RETRY_PAUSE_S = 0.1
"""Delay between retries."""


def overtaken_by(state: Document) -> ConditionFailedError:
    """Return the error for a rollout that another write has ended, given the state after that write."""
    return ConditionFailedError("another write has ended the rollout", 412, {"current": state})


class WritesByTag:
    """Sends the writes of one rollout.

    Args:
        nodes: the client.
        before: the state before the rollout.
        new: the value to roll out.
        force: whether to bypass the node's schema.

    Attributes:
        rollout_id: always "" in this class.
        known: the newest state of the rollout that a node has reported.
        base: the value that hosts outside the stage last read during the rollout.
    """

    rollout_id = ""

    def __init__(self, nodes: Nodes, before: Reading, new: dict[str, Value], *, force: bool) -> None:
        self.known = before
        self.base = before.value
        self._made: list[State] = []  # every state that was, or may yet be, written
        self._nodes = nodes
        self._new = new
        self._force = force

    @property
    def needs_rollback(self) -> bool:
        """Whether the rollout is, or may be, in progress."""
        return bool(self._made)

    def begin(self, on: tuple[str, ...], message: str) -> Reading:
        """Write a stage. Raises the errors of `_write`."""
        body, makes = canonical({"on": list(on), "next": self._new}), staged(self.base, Stage(on, self._new))
        return self._write("/v1/rollout", body, makes, message, force=self._force)

    def finish(self, message: str) -> Reading:
        """Give the new value to all hosts. Raises the errors of `_write`."""
        written = self._write("/v1/value", canonical(self._new), self._new, message, force=self._force)
        self._made.clear()
        return written

    def _write(self, path: str, body: bytes, makes: Value, message: str, *, force: bool) -> Reading:
        """Send a write, and return the new state. If the outcome is unknown, retry: a repeat produces the same state.

        Args:
            path: the route to PUT to.
            body: the request body.
            makes: the resulting value.
            message: the reason for the write.
            force: whether to bypass the node's schema.

        Raises:
            ConditionFailedError: another write came first. The document's `current` is the newer state.
            OutcomeOpenError: the outcome was still unknown at the deadline.
            UnreachableError, RefusedError: nothing was written.
        """
        proposed = State(Generation(self.known.generation + 1), makes)
        self._made.append(proposed)
        is_uncertain, until = False, time.monotonic() + OUTCOME_TIME_MAX_S
        while True:
            tag = self.known.tag  # an attempt may have updated it
            request = write_request(f"PUT {path}", body, if_match=tag, author=author(), message=message, force=force)
            try:
                self.known = self._attempt(request, proposed)
            except (OutcomeOpenError, UnreachableError, RefusedError) as error:
                is_uncertain = is_uncertain or isinstance(error, OutcomeOpenError)
                if not isinstance(error, RefusedError) and time.monotonic() < until:
                    time.sleep(RETRY_PAUSE_S)
                elif is_uncertain:
                    raise OutcomeOpenError(str(error)) from None
                else:
                    self._made.remove(proposed)
                    raise
            else:
                return self.known

    def _attempt(self, request: Request, proposed: State) -> Reading:
        """Attempt a write once. On failure, check whether the write was applied anyway, or lost to another write."""
        try:
            written = reading(self._nodes.write(request, proposed))
        except ConditionFailedError as error:
            current = reading_of(error.document.get("current"))
            # Unless another write is found below, the node has a write that is not yet durable, or is lagging.
            failure: ClientError = UnreachableError(f"the node is behind, or its disk is slow: {error}")
        except OutcomeOpenError as error:
            failure = error
            try:
                current = self._nodes.whole()
            except (ClientError, RemoteProtocolError):
                raise error from None
        else:
            if "superseded_by" in written.document:
                raise overtaken_by(written.document["superseded_by"])
            return written
        if _is_same_write(current.state, proposed):
            return current
        self.observe(current)
        raise failure

    def observe(self, current: Reading) -> None:
        """Record a node's state, ignoring an older one from a lagging node.

        Raises:
            ConditionFailedError: another write has ended the rollout.
        """
        if self.known.state < current.state:
            if not _is_same_write(current.state, self.known.state):
                raise overtaken_by(current.document)
            self.known = current

    def restore(self, message: str) -> None:
        """Restore the value from before the rollout, superseding all of its writes, including any still in flight.

        Raises:
            ConditionFailedError: another write came first. The document's `current` is the newer state.
            ClientError: the value may not have been restored.
        """
        while True:
            try:
                self._write("/v1/value", canonical(self.base), self.base, message, force=True)
            except ConditionFailedError as error:
                current = reading_of(error.document.get("current"))
                if not any(_is_same_write(current.state, each) for each in self._made):
                    raise
                self.known = current  # one of our own interrupted writes
            else:
                if self.known.state >= max(self._made):  # otherwise a delayed write could still win
                    return


def _is_same_write(state: State, other: State) -> bool:
    """Return whether two states come from the same write, possibly in different epochs."""
    return without_epoch(state.tag) == without_epoch(other.tag)
