"""Read the targets and rules of a LaunchDarkly flag, in the order in which its SDKs try them."""

from collections.abc import Iterator
from dataclasses import dataclass, replace

from onevalue.flags.flagd.rules import shown
from onevalue.flags.imports.conditions import EVERYONE, USERS, AllOf, Attribute, Condition, InSegments, all_of, negation
from onevalue.flags.imports.fields import Record, items, optional, records, required, text
from onevalue.flags.imports.imported_flags import InexpressibleError
from onevalue.flags.imports.launchdarkly.clauses import USER_KIND, WEIGHT_TOTAL, Clauses


@dataclass(frozen=True, slots=True)
class SourceStep:
    """A target, a rule, or the default rule.

    Attributes:
        weights: by the index of the variation, and none is 0. A check without `by` gets the first.
        by: the attribute that is hashed.
    """

    name: str
    condition: Condition
    weights: dict[int, int]
    by: Attribute = Attribute(USERS)  # noqa: RUF009  # it is frozen


def steps_of(flag: Record, clauses: Clauses) -> list[SourceStep]:
    """Return the steps that a user can reach. The last one matches everyone."""
    variation_count = len(required(flag, "variations", list))
    steps = []
    for name, condition, outcome in _parts(flag, clauses):
        step = _step(name, condition, outcome, clauses)
        if not step.weights or not all(0 <= index < variation_count for index in step.weights):
            raise InexpressibleError(f"{name} has no valid variation, so LaunchDarkly cannot evaluate it")
        steps.append(step)
        if condition == EVERYONE:
            break
    return steps


def seeds_of(flag: Record) -> set[int]:
    """Flags with the same seed put a user into the same bucket, so that their experiments can exclude each other."""
    outcomes = [*records(flag, "rules"), optional(flag, "fallthrough", dict) or {}]
    seeds = [optional(optional(outcome, "rollout", dict) or {}, "seed", int) for outcome in outcomes]
    return {seed for seed in seeds if seed is not None}


def _parts(flag: Record, clauses: Clauses) -> Iterator[tuple[str, Condition, Record]]:
    user_targets = records(flag, "targets")
    context_targets = records(flag, "contextTargets")
    for number, target in enumerate(context_targets or user_targets, 1):
        kind = (text(target, "contextKind") if context_targets else "") or USER_KIND
        keys = items(target, "values", str)
        if context_targets and kind == USER_KIND:  # it only gives the place of an entry of `targets`
            same = (each for each in user_targets if each.get("variation") == target.get("variation"))
            keys = items(next(same, {}), "values", str)
        if keys:
            yield f"target {number}", clauses.with_keys(kind, keys), target
    for number, rule in enumerate(records(flag, "rules"), 1):
        yield f"rule {number}", clauses.of_rule(rule), rule
    yield "default rule", EVERYONE, optional(flag, "fallthrough", dict) or {}


def _step(name: str, condition: Condition, outcome: Record, clauses: Clauses) -> SourceStep:
    index = optional(outcome, "variation", int)
    if index is not None:
        return SourceStep(name, condition, {index: WEIGHT_TOTAL})
    rollout: Record = optional(outcome, "rollout", dict) or {}
    weights = _weights(records(rollout, "variations"))
    if len(weights) < 2:
        return SourceStep(name, condition, weights)
    reference = "key" if text(rollout, "kind") == "experiment" else text(rollout, "bucketBy") or "key"
    by = clauses.attribute(text(rollout, "contextKind"), reference)
    if by is None:
        raise InexpressibleError(f"OneValue cannot express a percentage by {shown(reference)}")
    return SourceStep(name, condition, weights, by)


def _weights(entries: list[Record]) -> dict[int, int]:
    """The entries fill the buckets in their order, and the last one takes whatever is left."""
    weights: dict[int, int] = {}
    left = WEIGHT_TOTAL
    for position, entry in enumerate(entries, 1):
        given = required(entry, "weight", int)
        if given < 0:
            raise InexpressibleError("a weight is negative")
        weight = left if position == len(entries) else min(given, left)
        index = required(entry, "variation", int)
        left -= weight
        if weight:
            weights[index] = weights.get(index, 0) + weight
    return weights


def up_to_last_admission(steps: list[SourceStep], off_indexes: set[int]) -> list[SourceStep]:
    """Drop the final steps that give only the off value, which is what users outside the audience get anyway.

    Our rules cannot negate a segment. But if the last step does, a step before it can keep the members out.
    """
    steps = steps.copy()
    while steps and steps[-1].weights.keys() <= off_indexes:
        steps.pop()
    if not steps or not off_indexes:
        return steps
    last = steps.pop()
    parts = last.condition.parts if isinstance(last.condition, AllOf) else (last.condition,)
    negated = [part for part in parts if isinstance(part, InSegments) and part.is_negated]
    for part in negated:
        steps.append(SourceStep(last.name, negation(part), {min(off_indexes): WEIGHT_TOTAL}))
    return [*steps, replace(last, condition=all_of(*(part for part in parts if part not in negated)))]
