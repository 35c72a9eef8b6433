"""Find the keys that git has changed since the base and then changed back, in commits whose jobs never finished.

Ann launches a flag by hand, and commits that. The job is cancelled, and Bob reverts the commit. The file equals the
base again, so the launch looks like a change by hand that should stay. Only the version in between shows otherwise.

Such a key is written if that only turns off, lowers or excludes. Otherwise it is a conflict.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from onevalue.cli.apply.audiences import respelled
from onevalue.cli.apply.kills import kills_among
from onevalue.cli.apply.plan import Action, Policy, Step, plan, writing
from onevalue.document.paths import Path, with_key
from onevalue.document.values import Value, is_same
from onevalue.flags.kills import gives_feature
from onevalue.store.crdt.registers import value_at


class SkippedCommits:
    """Compares the cluster and the file with each skipped version, as if that version were the base.

    Attributes:
        reverted: the keys for which the base is stale, although the file equals it.
    """

    def __init__(self, live: Value, file: Value, base: Value, versions: Sequence[Value], policy: Policy) -> None:
        self.reverted: set[Path] = set()
        self._live = live
        self._recorded: set[Path] = set()  # a version has the cluster's value
        if not versions:
            return
        base, _ = respelled(base, live)
        for step in _steps_from(versions, live, file, policy):
            in_base = value_at(base, step.path)
            if is_same(step.base, in_base):
                continue
            if step.writes:
                self._recorded.add(step.path)
            if is_same(step.file, in_base) and (step.writes or self._reverts_launch(step)):
                self.reverted.add(step.path)

    def _reverts_launch(self, conflict: Step) -> bool:
        """People may have gone on from the 25% of a commit to 50%, or may have turned the flag off for an hour."""
        live = self._live
        in_file = with_key(live, conflict.path, conflict.file)
        if not gives_feature(in_file, with_key(live, conflict.path, conflict.base)):
            return False
        return is_same(conflict.live, conflict.file) or gives_feature(in_file, live)

    def with_kills(self, steps: Sequence[Step]) -> list[Step]:
        """Resolve the conflicts in which the file takes away what a skipped commit had recorded."""
        conflicts = [step for step in steps if step.action is Action.CONFLICT and step.path in self._recorded]
        return writing(steps, {step.path for step in kills_among(self._live, conflicts)})


def _steps_from(versions: Sequence[Value], live: Value, file: Value, policy: Policy) -> Iterator[Step]:
    policy = replace(policy, overwrite=(), stale=())
    for version in versions:
        yield from (step for step in plan(live, file, version, policy) if step.action is not Action.KEEP)
