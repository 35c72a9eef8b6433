"""Find the kills of a plan: the steps that only turn off, lower or exclude. Protect the cluster's kills too."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import replace

from onevalue.cli.apply.cluster import Live
from onevalue.cli.apply.plan import Action, Step, replaces_group, result_of, writing
from onevalue.document.paths import ABSENT, Path, is_within, with_key, with_keys
from onevalue.document.values import Value, is_same
from onevalue.flags.audiences.parents import parents_named_by
from onevalue.flags.controls import flag_around
from onevalue.flags.export.partial_documents import around_changes, flag_alone
from onevalue.flags.kills import only_takes_away
from onevalue.flags.review.change_review import Review
from onevalue.flags.revivals import gives_feature, revived_flags
from onevalue.flags.shapes import is_audience_flag, segment_around
from onevalue.store.crdt.rebasing import overlaps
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
        old = flag_alone(live, flag)
        if _takes_away(old, flag, flag_steps):
            kills += flag_steps
        elif len(flag_steps) > 1 and value_at(live, flag) is not ABSENT:  # half of a new flag is not a flag
            kills += [step for step in flag_steps if _takes_away(old, flag, [step])]
    return kills


def _takes_away(old: Value, flag: Path, steps: Sequence[Step]) -> bool:
    new = _with_file(old, steps)
    # A new parent may need another step. The node would refuse it alone, and all other kills with it.
    if not {*parents_named_by(value_at(new, flag))} <= {*parents_named_by(value_at(old, flag))}:
        return False
    return only_takes_away(*around_changes(old, new))


def _with_file(live: Value, steps: Iterable[Step]) -> Value:
    return with_keys(live, [(step.path, step.file) for step in steps])


def with_winning_kills(live: Live, steps: Sequence[Step]) -> list[Step]:
    """Resolve the conflicts in which the file only turns off, lowers or excludes."""
    replaced = _replaced_by_launches(live.reading.value, steps)
    resolved = []
    for step in steps:
        if step.action is Action.CONFLICT and step.path not in replaced:
            resolved.append(_resolved(live, step))
        else:
            resolved.append(step)
    return resolved


def _replaced_by_launches(live: Value, steps: Sequence[Step]) -> set[Path]:
    """Return the conflicts that remove a part of a flag, whose users another step may include again.

    Someone lowers a rule by hand, and the file replaces that rule with 100%. Its removal is then not a kill.
    """
    replaced = set()
    changes = [step for step in steps if step.writes or step.action is Action.CONFLICT]
    for flag, flag_steps in by_flag(live, changes).items():
        removals = [step.path for step in flag_steps if step.action is Action.CONFLICT and step.file is ABSENT]
        if not removals:
            continue
        old = flag_alone(live, flag)
        if Review(*around_changes(old, _with_file(old, flag_steps))).may_give:
            replaced.update(removals)
    return replaced


def _resolved(live: Live, conflict: Step) -> Step:
    if overlaps(live.rolling_out, [conflict.path]):
        return conflict
    step = conflict
    if step.file is False and is_audience_flag(step.live):
        # An audience that was added by hand stays, unless it will expire.
        if not is_within(step.path, live.overrides):
            step = _at_switch(step)
        if step.live is False and not overlaps(live.overrides, [step.path]):
            return replace(conflict, action=Action.KEEP)
    elif replaces_group(step.path, step.live, step.file):
        return conflict
    if is_temporary_kill(live, step) or _is_lasting_kill(live, step):
        [step] = writing([step], [step.path])
        return step
    return conflict


def _at_switch(step: Step) -> Step:
    """Turn a step that replaces a flag with `false` into one that sets its field `enabled`."""
    base = step.base
    if isinstance(base, dict):
        base = base.get("enabled", ABSENT)
    return Step(step.action, (*step.path, "enabled"), step.live.get("enabled", ABSENT), False, base)


def _is_lasting_kill(live: Live, step: Step) -> bool:
    """Return whether a step changes a value to take a flag away, and gives nobody anything as overrides expire.

    If a trial of 80% lies on top of 10%, then 30% lowers the flag now, but raises it afterwards.
    """
    if is_same(step.live, step.file):
        return False
    if any(is_within(step.path, [path]) and path != step.path for path in live.overrides):
        return False  # that override's expiry might take the kill with it
    [flag] = by_flag(live.reading.value, [step])
    is_switch = step.path == (*flag, "enabled") and step.file is False  # it counts even at 0%
    takes_away = False
    for document in _now_and_later(live, flag):
        old = flag_alone(document, flag)
        old, new = around_changes(old, _with_file(old, [step]))
        if only_takes_away(old, new):
            takes_away = True
        elif Review(old, new).may_give:
            return False
    return takes_away or is_switch


def _now_and_later(live: Live, flag: Path) -> Iterator[Value]:
    """Yield the live document, and the document after each expiry that may concern a flag or a segment."""
    document = live.reading.value
    yield document
    for expiry in live.expiries:
        if overlaps([expiry.path], [flag]) or segment_around(expiry.path) or segment_around(flag):
            document = with_key(document, expiry.path, expiry.back)
            yield document


def is_kill_of_overridden_key(live: Live, step: Step) -> bool:
    """Return whether a step is a kill that ends an override, whichever value that override has."""
    if not overlaps(live.overrides, [step.path]):
        return False
    return is_temporary_kill(live, step) or _is_lasting_kill(live, step)


def is_temporary_kill(live: Live, step: Step) -> bool:
    """Return whether a key has the file's value only through overrides that turn off, lower or exclude."""
    if not is_same(step.live, step.file) or overlaps([*live.ramping, *live.rolling_out], [step.path]):
        return False
    held = [path for path in live.reverts if overlaps([path], [step.path])]
    if not held or not all(is_within(path, [step.path]) for path in held):
        return False
    value = live.reading.value
    if step.base is not ABSENT and gives_feature(with_key(value, step.path, step.base), value):
        return False
    expired = with_keys(value, [(path, live.reverts[path]) for path in held])
    return only_takes_away(expired, value, restated=held if is_same(expired, value) else ())


def without_revivals(live: Live, steps: Sequence[Step], overwrite: Collection[Path]) -> list[Step]:
    """Turn the changes that may undo a kill into conflicts, unless `overwrite` names them. New keys are still added."""
    value = live.reading.value
    changes = [step for step in steps if step.writes and not is_within(step.path, overwrite)]
    conflicts: set[Path] = set()
    permanent = live.permanent
    for flag, flag_steps in by_flag(value, changes).items():
        paths = {step.path for step in flag_steps if step.action is not Action.ADD}
        # A trial may hide a kill, and the file would make that trial permanent.
        documents = (value, permanent) if overlaps(live.overrides, paths) else (value,)
        olds = (flag_alone(document, flag) for document in documents)
        if paths and any(revived_flags(old, _with_file(old, flag_steps)) for old in olds):
            conflicts |= paths
    return [replace(step, action=Action.CONFLICT) if step.path in conflicts else step for step in steps]


def takes_feature(live: Value, steps: Iterable[Step]) -> bool:
    """Return whether a plan may take a feature from anyone. Making a temporary kill permanent counts."""
    written = [step for step in steps if step.writes]
    hidden = [(step.path, step.base) for step in written if is_same(step.live, step.file)]
    return gives_feature(result_of(live, written), with_keys(live, hidden))
