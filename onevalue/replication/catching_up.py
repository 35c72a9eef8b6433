"""Respond to a node that is a few writes behind with a patch, instead of a large state.

A change that does not fit in a value event is fetched by every node. That is so for a new flag with a description, and
for the start of a rollout. Without a patch, each node would then download and parse the whole document.

The receiver verifies the result against the tag, so a wrong patch or a forgotten base costs only a second request.
"""

from dataclasses import replace

from onevalue.common.errors import RemoteProtocolError
from onevalue.document.values import VALUE_DEPTH_MAX, canonical, is_deeper
from onevalue.replication.delta_bases import KnownBases
from onevalue.replication.sync_messages import StatePatch, SyncMessage
from onevalue.store.state import State, require_bounds
from onevalue.store.state_patches import apply_state_patch, make_state_patch

PATCHED_SIZE_MIN = 16 * 1024  # a smaller document is cheap to send whole


class CatchUp:
    """Both sides of a response with a patch."""

    def __init__(self, bases: KnownBases) -> None:
        self._bases = bases
        self._needs_whole_state = False  # the last patch was unusable

    def wants_patch(self, current: State) -> bool:
        if len(current.text) < PATCHED_SIZE_MIN or self._needs_whole_state:
            return False
        return self._bases.with_tag(current.tag) is not None  # a state without a causal context is no base

    def shortened(self, response: SyncMessage, request: SyncMessage) -> SyncMessage:
        """Replace the state in a response with a patch, if the request allows that and its state is still known."""
        state = response.state
        if state is None or not request.wants_patch:
            return response
        base = self._bases.with_tag(request.tag)
        if base is None:
            return response
        changes = make_state_patch(base.whole, state.whole)
        text = canonical(changes)
        if len(text) > len(state.text) // 2 or is_deeper(text, VALUE_DEPTH_MAX):
            return response
        patch = StatePatch(base.tag, changes, state)
        return replace(response, state=None, named=state.tag, named_digest=state.digest, patch=patch)

    def completed(self, response: SyncMessage) -> SyncMessage | None:
        """Return a response with the state that its patch produces; None if the patch is unusable."""
        if response.patch is None:
            if response.state is not None:
                self._needs_whole_state = False
            return response
        state = self._result_of(response.patch)
        if state is None or state.tag != response.tag:
            self._needs_whole_state = True
            return None
        return replace(response, state=state, named="", named_digest="", patch=None)

    def _result_of(self, patch: StatePatch) -> State | None:
        base = self._bases.with_tag(patch.after)
        if base is None:
            return None
        try:
            state = replace(patch.header, whole=apply_state_patch(base.whole, patch.changes))
            require_bounds(state)
        except RemoteProtocolError:
            return None
        return state
