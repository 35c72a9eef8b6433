"""The command's writes for a rollout without an id, which a cluster with nodes of earlier releases needs.

Each write is a compare-and-swap on the tag of the previous one, so any other write ends the rollout. A write whose
response was lost, or that was interrupted, may still be committed later. `restore` therefore supersedes all of them.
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
from onevalue.features.rollouts.plan import without_era
from onevalue.store.stage import Stage, staged
from onevalue.store.state import State

OUTCOME_TIME_MAX_S = 30.0
"""Seconds in which a node must say what has become of a write."""

LOOK_PAUSE_S = 0.1
"""Pause before a node is asked again."""


def overtaken_by(state: Document) -> ConditionFailedError:
    """Return the error that ends a rollout because of this state."""
    return ConditionFailedError("somebody else has written", 412, {"current": state})


class WritesByTag:
    """Makes the writes of one rollout.

    Args:
        nodes: the nodes to ask.
        before: the state before the rollout.
        new: the value to roll out.
        force: write even if the node's schema refuses the value.

    Attributes:
        rollout_id: "" here.
        known: the newest state of the rollout that a node has reported.
        base: the value that hosts outside the stage last read during the rollout.
    """

    rollout_id = ""

    def __init__(self, nodes: Nodes, before: Reading, new: dict[str, Value], *, force: bool) -> None:
        self.known = before
        self.base = before.value
        self._made: list[State] = []  # all states that were written, or may still be
        self._nodes = nodes
        self._new = new
        self._force = force

    @property
    def needs_rollback(self) -> bool:
        """Whether the rollout is, or may be, in progress."""
        return bool(self._made)

    def begin(self, on: tuple[str, ...], message: str) -> Reading:
        """Write a stage. Raise as `_write`."""
        body, makes = canonical({"on": list(on), "next": self._new}), staged(self.base, Stage(on, self._new))
        return self._write("/v1/rollout", body, makes, message, force=self._force)

    def finish(self, message: str) -> Reading:
        """Give the new value to all hosts. Raise as `_write`."""
        written = self._write("/v1/value", canonical(self._new), self._new, message, force=self._force)
        self._made.clear()
        return written

    def _write(self, path: str, body: bytes, makes: Value, message: str, *, force: bool) -> Reading:
        """Write, and return the new state. If the outcome is open, write again: that makes the same state.

        Args:
            path: of the route that takes the write by PUT.
            body: for this route.
            makes: the value that the write makes.
            message: why.
            force: write even if the schema of the node refuses the value.

        Raises:
            ConditionFailedError: somebody else has written. The document has the newer state in `current`.
            OutcomeOpenError: no node has said in time whether it was written.
            UnreachableError, RefusedError: nothing was written.
        """
        proposed = State(Generation(self.known.generation + 1), makes)
        self._made.append(proposed)
        is_open, until = False, time.monotonic() + OUTCOME_TIME_MAX_S
        while True:
            tag = self.known.tag  # an attempt may find that the known state has a new one
            request = write_request(f"PUT {path}", body, if_match=tag, author=author(), message=message, force=force)
            try:
                self.known = self._attempt(request, proposed)
            except (OutcomeOpenError, UnreachableError, RefusedError) as error:
                is_open = is_open or isinstance(error, OutcomeOpenError)
                if not isinstance(error, RefusedError) and time.monotonic() < until:
                    time.sleep(LOOK_PAUSE_S)
                elif is_open:
                    raise OutcomeOpenError(str(error)) from None
                else:
                    self._made.remove(proposed)
                    raise
            else:
                return self.known

    def _attempt(self, request: Request, proposed: State) -> Reading:
        """Write once. If that fails, look whether the write was made all the same, or somebody else has written."""
        try:
            written = reading(self._nodes.write(request, proposed))
        except ConditionFailedError as error:
            current = reading_of(error.document.get("current"))
            # Or the node refuses because of a write that is not on its disk yet, or it has missed the last state.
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
        self.hear(current)
        raise failure

    def hear(self, current: Reading) -> None:
        """Take note of the state of a node. An older one than the known says nothing: that node is behind.

        Raises:
            ConditionFailedError: somebody else has written.
        """
        if self.known.state < current.state:
            if not _is_same_write(current.state, self.known.state):
                raise overtaken_by(current.document)
            self.known = current

    def restore(self, message: str) -> None:
        """Write the value from before the rollout in place of all that was written, or may still be.

        Raises:
            ConditionFailedError: somebody else has written. The document has the newer state in `current`.
            ClientError: the value may not be back.
        """
        while True:
            try:
                self._write("/v1/value", canonical(self.base), self.base, message, force=True)
            except ConditionFailedError as error:
                current = reading_of(error.document.get("current"))
                if not any(_is_same_write(current.state, each) for each in self._made):
                    raise
                self.known = current  # nobody had waited for the end of this write
            else:
                if self.known.state >= max(self._made):  # else a write that turns up later would win
                    return


def _is_same_write(state: State, other: State) -> bool:
    """Return whether both states are of one write, perhaps in different eras."""
    return without_era(state.tag) == without_era(other.tag)
