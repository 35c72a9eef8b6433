"""TTLs in a two-level context, with the semantics of release 0.2. Deep contexts use overrides.py.

A register reverts only if its last write is the one that set the TTL. Any later change is therefore permanent.
"""

from collections.abc import Iterable, Mapping

from onevalue.common.errors import TooLargeError
from onevalue.document.paths import Path
from onevalue.document.values import Value, canonical
from onevalue.store.crdt.causal import CausalContext
from onevalue.store.crdt.registers import changed_registers, restored
from onevalue.store.crdt.stamps import Conflict, Stamp, Temporary
from onevalue.store.stage import STAGE_PATH
from onevalue.store.state import State, context_of

TEMPORARY_MAX = 32
"""Maximum number of registers with a TTL; further writes with a TTL are refused. A merge may exceed this."""

TEMPORARY_SIZE_MAX = 24 * 1024
"""Maximum bytes of JSON for all TTL entries. While below a quarter of PRUNED_SIZE_MAX, they are never pruned."""

BEFORE_SIZE_MAX = 256
"""Maximum size of the value to which a register reverts, in bytes."""


def begun(
    before: Mapping[Path, bytes], pending: Iterable[Temporary], stamp: Stamp, time: float, for_s: float
) -> frozenset[Temporary]:
    """Return a `Temporary` entry for each register that a new write with a TTL changes.

    Args:
        before: the previous content of the registers that the write changes.
        pending: the entries of earlier TTLs. A register that already has a TTL keeps its original value to revert to.
        stamp: the write's stamp.
        time: the wall-clock time of the write.
        for_s: the TTL.
    """
    first = {each.path: each.before for each in pending}
    return frozenset(
        Temporary(path, first.get(path, text), time + for_s, for_s, stamp.generation, stamp.writer)
        for path, text in before.items()
        if path != STAGE_PATH
    )


def still_there(temporary: frozenset[Temporary], stamps: Mapping[Path, Stamp]) -> frozenset[Temporary]:
    """Return the TTL entries whose register has not been written again since the TTL began."""
    return temporary and frozenset(
        each for each in temporary if (stamp := stamps.get(each.path)) is not None and each.is_of(stamp)
    )


def check_two_level_limits(base: State, state: State) -> None:
    """Raise TooLargeError if a write with a TTL exceeds a limit, or if one of its entries was pruned."""
    temporary, limit = context_of(state).temporary, ""
    written = set(changed_registers(base.value, state.value, deep=False))
    if len(temporary) > TEMPORARY_MAX:
        limit = f"at most {TEMPORARY_MAX} keys can have one"
    elif any(len(each.before) > BEFORE_SIZE_MAX for each in temporary):
        limit = f"the previous value of a key must be at most {BEFORE_SIZE_MAX} bytes"
    elif not written <= {each.path for each in temporary} or _size(temporary) > TEMPORARY_SIZE_MAX:
        limit = f"the names and previous values of all keys with a TTL must fit in {TEMPORARY_SIZE_MAX} bytes"
    if limit:
        raise TooLargeError(f"cannot use a TTL: until all hosts are upgraded, {limit}. Write without a TTL")


def without(value: Value, temporary: Iterable[Temporary], conflicts: Iterable[Conflict] = ()) -> Value:
    """Return the document with these registers reverted.

    If the temporary write overwrote a concurrent change, the register reverts to that change instead.
    """
    conflicts = sorted(conflicts, key=lambda each: each.stamp.key)
    newest = {each.path: each.text for each in conflicts if each.text is not None}
    return restored(value, {each.path: newest.get(each.path, each.before) for each in temporary}, deep=False)


def _size(temporary: frozenset[Temporary]) -> int:
    return len(canonical(CausalContext(temporary=temporary).to_json()))
