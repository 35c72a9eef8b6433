"""Keep a commit from ending a parent's kill for one of its children, and a skipped key from breaking a flag.

Ann's commit removes the parent .shop.cart from .shop.pay. Before its job runs, Bob turns .shop.cart off, which ends
both. The job would write no key of Bob's, yet it would turn .shop.pay on again.
"""

from collections.abc import Collection, Sequence

from onevalue.cli.apply.kills import by_flag, kills_among
from onevalue.cli.apply.plan import Action, Step, keeping, result_of
from onevalue.document.paths import ABSENT, Path, is_within, with_key
from onevalue.document.values import Value
from onevalue.flags.audiences.flag_audience import segments_named_by
from onevalue.flags.audiences.parents import parent_paths
from onevalue.flags.controls import is_off_in
from onevalue.flags.export.exported_document import export
from onevalue.flags.export.partial_documents import flag_alone
from onevalue.flags.revivals import gives_feature
from onevalue.flags.shapes import AUDIENCE, segment_path
from onevalue.store.crdt.rebasing import overlaps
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


def breaking_keys(live: Value, steps: Sequence[Step], skipped: Collection[Path]) -> list[Path]:
    """Return keys that would break a flag, but only because others are skipped. The node would refuse the plan.

    The file frees .shop.pay from its parent, and makes it the parent of .shop.tip. If the first change is skipped, the
    second gives .shop.tip a parent that has a parent itself.
    """
    written = [step for step in keeping(steps, skipped) if step.writes]
    if not written:
        return []
    partial = result_of(live, written)
    problems = _problems(partial)
    if problems:
        problems -= _problems(live) | _problems(result_of(live, steps))
    broken = {flag for flag, _ in problems}
    if not broken:
        return []
    kills = kills_among(live, written)
    if own := [step.path for step in written if is_within(step.path, broken) and step not in kills]:
        return own
    needed = [path for flag in broken for path in _needed_by(live, flag)]
    removals = [step for step in written if step.action is Action.REMOVE]
    keys = [step.path for step in removals if any(is_within(path, [step.path]) for path in needed)]
    return keys or [step.path for step in written if overlaps(needed, [step.path]) and step not in kills]


def _problems(document: Value) -> set[tuple[Path, str]]:
    flags = [flag for flag in export(document).named.values() if flag.kind is AUDIENCE]
    return {(flag.path, problem) for flag in flags for problem in flag.problems}


def _needed_by(document: Value, path: Path) -> list[Path]:
    """Return the parents and segments of a flag."""
    flag = value_at(document, path)
    if not isinstance(flag, dict):
        return []
    segments = (segment_path(document, path, name) for name in segments_named_by(flag))
    return [*parent_paths(flag, path), *filter(None, segments)]
