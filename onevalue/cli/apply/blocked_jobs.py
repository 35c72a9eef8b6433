"""Choose what a job still writes when a conflict, a warning or the node stops its plan: the kills.

There are two exceptions. A mistake can narrow a flag too, so a kill with a warning of its own waits. And a commit that
also turns something on may be a swap, such as from one payment provider to another. Half of it would leave users with
neither, so a person decides.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

from onevalue.cli.apply.audiences import respelled
from onevalue.cli.apply.kills import by_flag, is_temporary_kill, kills_among
from onevalue.cli.apply.plan import Action, Policy, Step, plan, result_of
from onevalue.cli.apply.report import ReviewedReport
from onevalue.cli.writes.reviews import accepted
from onevalue.document.paths import Path, with_keys
from onevalue.document.values import Value, is_same
from onevalue.flags.review.change_review import Review
from onevalue.flags.review.findings import Code, Finding
from onevalue.flags.revivals import gives_feature
from onevalue.store.crdt.rebasing import overlaps
from onevalue.store.crdt.registers import value_at


class Kills(NamedTuple):
    """The kills of a plan. Those that are `withheld` may be half of a swap."""

    written: list[Step]
    withheld: list[Step]


def kills_to_write(report: ReviewedReport, versions: Sequence[Value], *, yes: bool) -> Kills:
    """`versions` are those of the file, from the newest to the base."""
    live = report.live.value_for(versions[0])
    kills = _deliberate_kills(report, live, yes=yes)
    result = Kills([], [])
    if not kills:
        return result
    versions = [respelled(version, live)[0] for version in versions]
    killed = result_of(live, kills)
    wanted = {step.path for step in report.steps if step.action is not Action.KEEP} | report.skips.paths
    unwritten = sorted(wanted - {step.path for step in kills})
    by_commit: dict[int, list[Step]] = {}
    for step in kills:
        by_commit.setdefault(_commit_of(step.path, versions), []).append(step)
    for commit, steps in by_commit.items():
        new, old = (_with_version(killed, unwritten, version) for version in versions[commit : commit + 2])
        (result.withheld if gives_feature(old, new) else result.written).extend(steps)
    return result


def other_kills(report: ReviewedReport, handled: Sequence[Step]) -> list[Step]:
    """Return the kills that the file asks for, including conflicts and skipped keys, apart from the `handled` steps."""
    live = report.live
    paths = {step.path for step in handled}
    wanted = {step.path for step in report.steps if step.action is not Action.KEEP} | report.skips.paths
    steps = [step for step in report.steps if step.path in wanted and step.path not in paths]
    changes = [step for step in steps if not is_same(step.live, step.file)]
    return [step for step in steps if is_temporary_kill(live, step)] + kills_among(live.value_for({}), changes)


def committed_kills(file: Value, base: Value, policy: Policy) -> list[Step]:
    """Return the kills of a commit, as far as they can be known without the cluster."""
    return kills_among(base, [step for step in plan(base, file, base, policy) if step.writes])


def _deliberate_kills(report: ReviewedReport, live: Value, *, yes: bool) -> list[Step]:
    objections = _objections(report.review, yes=yes)
    unreadable = set() if yes else {finding.path for finding in report.review.outdated_programs}
    steps = [step for step in report.steps if step.writes]
    kills = [step for step in steps if is_temporary_kill(report.live, step)]
    for flag, flag_steps in by_flag(live, [step for step in steps if not is_same(step.live, step.file)]).items():
        # If `users` is misspelt, or the file is truncated, the removal of the users would pass for a kill.
        is_suspect = any(_concerns(objection, flag) for objection in objections)
        found = kills_among(live, [step for step in flag_steps if not (is_suspect and step.action is Action.REMOVE)])
        if flag in unreadable:  # a new parent narrows a flag, but an outdated program would lose all of it
            found = [step for step in found if step.file is False]
        is_plain_off = all(step.file is False for step in found)  # that needs no review, which is slow
        if is_plain_off or not _objections(Review(live, result_of(live, found), reduces=True), yes=yes):
            kills += found
    return kills


def _objections(review: Review, *, yes: bool) -> list[Finding]:
    return [finding for finding in accepted(review.remarks, yes=yes) if finding.is_objection]


def _concerns(finding: Finding, flag: Path) -> bool:
    return overlaps([finding.path], [flag]) and bool(finding.path or finding.code is Code.MASS_REMOVAL)


def _commit_of(path: Path, versions: Sequence[Value]) -> int:
    """Return the index of the version that last changed a key, or 0 if none has."""
    for index in range(len(versions) - 1):
        if not is_same(_value_for(versions[index], path), _value_for(versions[index + 1], path)):
            return index
    return 0


def _value_for(version: Value, path: Path) -> Any:
    """A file's plain switch stands for the field `enabled` of the cluster's flag."""
    parent = value_at(version, path[:-1])
    return parent if isinstance(parent, bool) else value_at(version, path)


def _with_version(document: Value, paths: Sequence[Path], version: Value) -> Value:
    return with_keys(document, [(path, value_at(version, path)) for path in paths])
