"""Find the kills of a plan: the steps that only turn off, lower or exclude. Nothing unrelated may hold them up."""

from collections.abc import Iterable, Sequence

from onevalue.cli.apply.plan import Step, result_of
from onevalue.document.paths import ABSENT, Path, with_keys
from onevalue.document.values import Value, is_same
from onevalue.flags.controls import flag_around
from onevalue.flags.export.partial_documents import around_changes
from onevalue.flags.kills import gives_feature, only_takes_away
from onevalue.flags.shapes import segment_around
from onevalue.store.crdt.registers import value_at


def by_flag(live: Value, steps: Iterable[Step]) -> dict[Path, list[Step]]:
    """Group steps by the flag or segment that they change. Any other key is a group of its own."""
    steps = [*steps]
    with_new_keys = with_keys(live, [(step.path, step.file) for step in steps if step.live is ABSENT])
    flags: dict[Path, list[Step]] = {}
    for step in steps:
        flag = segment_around(step.path) or flag_around(with_new_keys, step.path)
        flags.setdefault(flag, []).append(step)
    return flags


def kills_among(live: Value, steps: Iterable[Step]) -> list[Step]:
    """Return the steps of each flag that they only take away, and of other flags the single steps that do."""
    kills = []
    for flag, flag_steps in by_flag(live, steps).items():
        if _takes_away(live, flag_steps):
            kills += flag_steps
        elif len(flag_steps) > 1 and value_at(live, flag) is not ABSENT:  # half of a new flag is not a flag
            kills += [step for step in flag_steps if _takes_away(live, [step])]
    return kills


def _takes_away(live: Value, steps: Sequence[Step]) -> bool:
    return only_takes_away(*around_changes(live, _with_file(live, steps)))


def _with_file(live: Value, steps: Iterable[Step]) -> Value:
    return with_keys(live, [(step.path, step.file) for step in steps])


def takes_feature(live: Value, steps: Iterable[Step]) -> bool:
    """Return whether a plan may take a feature from anyone. Making a temporary kill permanent counts."""
    written = [step for step in steps if step.writes]
    hidden = [(step.path, step.base) for step in written if is_same(step.live, step.file)]
    return gives_feature(result_of(live, written), with_keys(live, hidden))
