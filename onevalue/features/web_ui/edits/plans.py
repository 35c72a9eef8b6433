"""The merge patches with which the web UI makes one change, and the keys that must not change meanwhile."""

from typing import NamedTuple

from onevalue.document.paths import ABSENT, Path, leaves, patched, with_key, with_keys
from onevalue.document.values import Value
from onevalue.flags.edits import Edit
from onevalue.flags.shapes import is_rule_path, rule_around
from onevalue.store.crdt.registers import value_at
from onevalue.store.state import State


class Plan(NamedTuple):
    """The merge patches of one change.

    Attributes:
        base: creates the flag, or converts it or one of its lists to the form that `patch` edits. It is permanent, even
            if `patch` has a duration.
        read: the keys on which the patches depend. The write is conditional on them.
        edit: what the form of a flag or a segment has asked for.
        unnamed: a key of `base` that the write leaves out, so that the node moves a plain switch's override there.
    """

    patch: Value
    base: Value = None
    read: tuple[Path, ...] = ()
    edit: Edit | None = None
    unnamed: Path = ()

    @property
    def whole(self) -> Value:
        """Both patches in one."""
        return combined(self.base, self.patch) if self.base else self.patch

    @property
    def sent(self) -> Plan:
        """The plan as the browser sends it."""
        return self._replace(base=with_key(self.base, self.unnamed, ABSENT)) if self.unnamed else self

    @property
    def rules(self) -> list[Path]:
        """The rules that `patch` changes."""
        found = {rule_at(key) for key, _ in leaves(self.patch)}
        return sorted(rule for rule in found if rule is not None)


def combined(first: Value, second: Value) -> Value:
    """Merge two patches. Unlike `patched`, this keeps the nulls, unless they only cancel a leaf that `first` adds.

    An object in `first` may be the conversion of a stored list, so the null that removes it must stay.
    """
    if not (isinstance(first, dict) and isinstance(second, dict)):
        return second
    both = dict(first)
    for name, change in second.items():
        if change is None and not isinstance(first.get(name), dict | None):
            del both[name]
        else:
            both[name] = combined(first.get(name), change)
    return both


def rule_at(path: Path) -> Path | None:
    """Return the path of the rule that a key is, or is a part of."""
    return path if is_rule_path(path) else rule_around(path)


def is_temporary(state: State, rule: Path) -> bool:
    return value_at(state.view.permanent, rule) in (ABSENT, {})


def keeping_rules_whole(state: State, plan: Plan) -> Plan:
    """Make a plan conditional on the rules that it changes, and let it name all keys of a temporary one.

    Otherwise a late write or an expiry could leave a part of a rule, which matches more users than the whole.
    """
    rules = plan.rules
    new = patched(state.value, plan.patch)
    whole_rules = {}
    for rule in rules:
        result = value_at(new, rule)
        if result is not ABSENT and is_temporary(state, rule):
            whole_rules[rule] = result
    patch = combined(plan.patch, with_keys({}, whole_rules.items()))
    return plan._replace(patch=patch, read=(*plan.read, *rules))
