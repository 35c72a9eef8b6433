"""Writes and merges of bare states, without a node."""

import json
from typing import Any

from onevalue.common.types import Generation
from onevalue.document.paths import patched
from onevalue.store.crdt.causal import RULES
from onevalue.store.crdt.local_writes import Intent
from onevalue.store.crdt.registers import leaves
from onevalue.store.state import State, state_from_json, with_context
from onevalue.store.validation import with_checked_context

EMPTY = with_context(State(Generation(0), {}))


def write(base: State, patch: Any, host: str = "a", time: float = 1.0, for_s: float = 0.0) -> State:
    """Return the state after a PATCH. The host is also the author."""
    state = State(Generation(base.generation + 1), patched(base.value, patch), host, time, host)
    return with_checked_context(base, state, host, Intent([path for path, _ in leaves(patch)], for_s), force=False)


def received(state: State) -> State:
    """Return a state as another node parses it."""
    return state_from_json(json.loads(state.json_for(RULES)))
