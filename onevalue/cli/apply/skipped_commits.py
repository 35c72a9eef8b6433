"""Find the keys that git has changed since the base and then changed back, in commits whose jobs never finished.

Ann launches a flag by hand, and commits that. The job is cancelled, and Bob reverts the commit. The file equals the
base again, so the launch looks like a change by hand that should stay. Only the version in between shows otherwise.

Such a key is written if that only turns off, lowers or excludes. Otherwise it is a conflict.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from onevalue.cli.apply.audiences import respelled
from onevalue.cli.apply.plan import Action, Policy, Step, plan
from onevalue.document.paths import Path, with_key
from onevalue.document.values import Value, is_same
from onevalue.flags.revivals import gives_feature
from onevalue.store.crdt.registers import value_at


def reverted_keys(live: Value, file: Value, base: Value, versions: Sequence[Value], policy: Policy) -> set[Path]:
    """Return the keys for which the base is stale, although the file equals it.

    The cluster and the file are compared with each skipped version, as if that version were the base.
    """
    if not versions:
        return set()
    reverted = set()
    base, _ = respelled(base, live)
    for step in _steps_from(versions, live, file, policy):
        in_base = value_at(base, step.path)
        is_changed_back = is_same(step.file, in_base) and not is_same(step.base, in_base)
        if is_changed_back and (step.writes or _reverts_launch(live, step)):
            reverted.add(step.path)
    return reverted


def _reverts_launch(live: Value, conflict: Step) -> bool:
    """People may have gone on from the 25% of a commit to 50%, or may have turned the flag off for an hour."""
    in_file = with_key(live, conflict.path, conflict.file)
    if not gives_feature(in_file, with_key(live, conflict.path, conflict.base)):
        return False
    return is_same(conflict.live, conflict.file) or gives_feature(in_file, live)


def _steps_from(versions: Sequence[Value], live: Value, file: Value, policy: Policy) -> Iterator[Step]:
    policy = replace(policy, overwrite=(), stale=())
    for version in versions:
        yield from (step for step in plan(live, file, version, policy) if step.action is not Action.KEEP)
