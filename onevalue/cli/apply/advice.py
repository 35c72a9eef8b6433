"""Say why a plan has conflicts, and how to resolve them."""

import shlex
from collections.abc import Sequence

from onevalue.cli.apply.cluster import Live
from onevalue.cli.apply.plan import Policy, Step, replaces_group
from onevalue.cli.rollouts.runner import BACK
from onevalue.cli.subcommand import printable
from onevalue.document.paths import ABSENT, Path, find, path_text
from onevalue.document.values import type_name
from onevalue.flags.shapes import is_audience_flag, is_rule_path
from onevalue.store.crdt.rebasing import overlaps


def conflict_advice(conflicts: Sequence[Step], live: Live, policy: Policy, *, has_base: bool) -> str:
    for step in conflicts:
        if step.path == policy.at and isinstance(step.live, dict) and not isinstance(step.file, dict):
            return (
                f"the file has {type_name(step.file)} where the cluster has an object of keys."
                " If it is another tool's export, convert it to such an object first"
            )
    paths = [step.path for step in conflicts]
    if overlaps(live.rolling_out, paths):
        return (
            "a rollout is changing keys marked !. Apply the file again after it has ended."
            f" If its job was cancelled, end it with: {BACK}"
        )
    overwrite = overwriting(conflicts)
    why = "the file and the cluster have both changed the keys marked !"
    if not policy.prune and any(replaces_group(step.path, step.live, step.file) for step in conflicts):
        why = "the file replaces a group of keys with a single value"
        overwrite = f"--prune {overwrite}"
    elif all(is_rule_path(step.path) and ABSENT not in (step.live, step.file) for step in conflicts):
        why = (
            "the file and the cluster have both changed the rules marked !. Together, the changes would let in users"
            " whom neither does. To keep the cluster's change, such as a ramp's percentage, copy it into the file"
        )
    elif overlaps(policy.stale, paths):
        why = (
            "the base is stale. An earlier apply, perhaps of a cancelled job, has already written keys marked ! from"
            " this base. Check who set them last"
        )
    elif all(overlaps(live.overrides, [path]) for path in paths):
        why = "the keys marked ! have temporary overrides"
    elif not has_base:
        why = (
            "without --base, every key that differs is a conflict."
            " To keep changes made by hand, such as a kill switch, pass the last applied file as --base"
        )
        if is_audience_flag(find(live.reading.value, policy.at)):
            # Here the flag is off at 100%, and in the file it is on for staff. `enabled` alone would let in everyone.
            overwrite = f"--prune {_overwrite_option(policy.at)}"
    return f"{why}. To write the file's values anyway, add {overwrite}"


def overwriting(steps: Sequence[Step]) -> str:
    return " ".join(_overwrite_option(step.path) for step in steps)


def _overwrite_option(path: Path) -> str:
    return f"--overwrite {shlex.quote(printable(path_text(path)))}"
