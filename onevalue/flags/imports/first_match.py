"""Convert rules of which the first match decides, as in LaunchDarkly. In our audiences, any match suffices.

So a step that gives false, even to a share of its users, must be kept from being overruled by a later step:

    1. country XX: false       disabled_for: {country: [XX]}
    2. plan free: 10%          enabled_for: {rules: {rule_2: {plan: [free], percent: 10},
    3. everyone: true                                default_rule: {plan: {not: [free]}}}}

It either becomes an exclusion, which spares the users of earlier steps, or each later step omits its users.
"""

from dataclasses import dataclass

from onevalue.flags.flagd.rules import PERCENT
from onevalue.flags.imports.alternatives import may_overlap
from onevalue.flags.imports.audience_builder import AudienceBuilder
from onevalue.flags.imports.conditions import Condition, Share, all_of, negation
from onevalue.flags.imports.rule_builder import BuiltRules, Place, RuleBuilder

ALL_USERS = Share(PERCENT)
NO_USERS = Share(0)


@dataclass(frozen=True, slots=True)
class Step:
    """A target or a rule. Of the users whom it is the first to match, `share` get the flag."""

    name: str
    condition: Condition
    share: Share


def audiences_of(steps: list[Step], builder: RuleBuilder) -> tuple[AudienceBuilder, AudienceBuilder]:
    """Return `enabled_for` and `disabled_for`."""
    included = AudienceBuilder(Place.ENABLED_FOR)
    excluded = AudienceBuilder(Place.DISABLED_FOR)
    limits: list[Step] = []  # the earlier steps whose users a later step may have to omit
    for position, step in enumerate(steps):
        if step.share.percent:
            omitted = [negation(limit.condition) for limit in limits if _would_overrule(step, limit)]
            included.add(step.name, builder.build(all_of(step.condition, *omitted, step.share), Place.ENABLED_FOR))
            if step.share.percent < PERCENT:
                limits.append(step)
        elif any(_would_overrule(later, step) for later in steps[position + 1 :]):
            exclusion = _exclusion(step, steps[:position], builder)
            if exclusion is not None and excluded.has_room(exclusion):
                excluded.add(step.name, exclusion)
            else:
                limits.append(step)
    return included, excluded


def _would_overrule(step: Step, earlier: Step) -> bool:
    """All percentages of a flag have one seed, so a smaller share of the same attribute lies within a larger one."""
    if not step.share.percent:
        return False
    is_within = step.share.percent <= earlier.share.percent and step.share.by == earlier.share.by
    return not is_within and may_overlap(step.condition, earlier.condition)


def _exclusion(step: Step, earlier_steps: list[Step], builder: RuleBuilder) -> BuiltRules | None:
    """Return the rules that keep out a step's users, or None if omitting them from later steps is closer."""
    if builder.build(step.condition, Place.DISABLED_FOR).is_everyone:
        return None
    admitting = [earlier.condition for earlier in earlier_steps if earlier.share.percent]
    spared = [negation(condition) for condition in admitting if may_overlap(condition, step.condition)]
    exclusion = builder.build(all_of(step.condition, *spared), Place.DISABLED_FOR)
    omission = builder.build(negation(step.condition), Place.ENABLED_FOR)
    if exclusion.is_everyone or (omission.rules and omission.cost < exclusion.cost):
        return None
    return exclusion
