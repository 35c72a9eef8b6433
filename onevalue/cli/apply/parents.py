"""Keep a commit from ending a parent's kill for one of its children.

Ann's commit removes the parent .shop.cart from .shop.pay. Before its job runs, Bob turns .shop.cart off, which ends
both. The job would write no key of Bob's, yet it would turn .shop.pay on again.
"""

from collections.abc import Collection, Sequence

from onevalue.cli.apply.kills import by_flag, kills_among
from onevalue.cli.apply.plan import Step, result_of
from onevalue.document.paths import ABSENT, Path, is_within, with_key
from onevalue.document.values import Value
from onevalue.flags.audiences.parents import parent_paths
from onevalue.flags.controls import is_off_in
from onevalue.flags.export.partial_documents import flag_alone
from onevalue.flags.revivals import gives_feature
from onevalue.store.crdt.registers import value_at


def escaping_keys(live: Value, file: Value, steps: Sequence[Step], overwrite: Collection[Path]) -> dict[Path, Path]:
    """Return the keys that would free a flag from a parent that someone holds back, each with that parent."""
    written = [step for step in steps if step.writes and not is_within(step.path, overwrite)]
    children = {flag: own for flag, own in by_flag(live, written).items() if parent_paths(value_at(live, flag), flag)}
    if not children:
        return {}
    result = result_of(live, steps)
    escaping: dict[Path, Path] = {}
    for child, own in children.items():
        if value_at(result, child) is ABSENT:
            continue
        kept = parent_paths(value_at(result, child), child)
        for parent in parent_paths(value_at(live, child), child):
            if parent not in kept and _is_held_back(parent, result, file):
                kills = kills_among(live, own)
                escaping |= {step.path: parent for step in own if step not in kills}
    return escaping


def _is_held_back(parent: Path, result: Value, file: Value) -> bool:
    """Return whether the job leaves a parent with fewer users than the file gives it. Another team's must be off."""
    if value_at(result, parent) is ABSENT:
        return False
    wanted = value_at(file, parent)
    if wanted is ABSENT:
        return is_off_in(result, parent)
    alone = flag_alone(result, parent)
    return gives_feature(alone, with_key(alone, parent, wanted))
