"""Convert steps that each choose variants into one `split`, which has a single set of weights, and pins.

The first step that matches decides in the source. Here the first pin by name does, and a user without a pin is hashed.
So a pin omits the users of each earlier step that it would overrule. A user whom an inexact pin misses would get a
wrong variant from a later step, so such a step cannot be served at all.
"""

from dataclasses import dataclass, replace
from typing import NamedTuple

from onevalue.document.values import Value
from onevalue.flags.imports.alternatives import Loss, may_overlap
from onevalue.flags.imports.audience_builder import TOO_MANY_RULES, AudienceBuilder
from onevalue.flags.imports.conditions import USERS, Condition, all_of, negation
from onevalue.flags.imports.first_match import ALL_USERS, NO_USERS, Step
from onevalue.flags.imports.notes import Kind, Note
from onevalue.flags.imports.rule_builder import Place, RuleBuilder
from onevalue.flags.shapes import BY, PINNED

_SECOND_SPLIT = Loss("a second set of weights in one flag")


class Weights(NamedTuple):
    """The weight of each variant that has any, and the attribute that is hashed."""

    by_variant: dict[str, float]
    by: str = USERS

    @property
    def only_variant(self) -> str:
        """The variant that everyone gets; "" if the hash chooses."""
        return next(iter(self.by_variant)) if len(self.by_variant) == 1 else ""

    def is_same(self, other: Weights) -> bool:
        return self.only_variant == other.only_variant if self.only_variant else self == other


@dataclass(frozen=True, slots=True)
class VariantStep:
    name: str
    condition: Condition
    weights: Weights


class SplitPlan:
    """The weights and pins for a flag's steps.

    Args:
        steps: at least one, and the last one must not give `off_variant`.
        off_variant: the variant whose value the users outside the audience get too, if any.

    Attributes:
        audience_steps: who may get the flag. They keep out the users of the steps that cannot be served.
        failures: those steps by name, with the reason.
    """

    def __init__(self, steps: list[VariantStep], builder: RuleBuilder, off_variant: str | None = None) -> None:
        self._builder = builder
        self._off_variant = off_variant
        hashed = [step.weights for step in steps if not step.weights.only_variant]
        self.weights = hashed[-1] if hashed else steps[-1].weights
        self.pins: dict[str, AudienceBuilder] = {}
        self.audience_steps: list[Step] = []
        self.failures: dict[str, Loss] = {}
        self._served: list[VariantStep] = []
        for position, step in enumerate(steps):
            condition = self._serve(step, steps[position + 1 :])
            if condition is None:
                self.audience_steps.append(Step(step.name, step.condition, NO_USERS))
            else:
                self.audience_steps.append(Step(step.name, condition, ALL_USERS))
                self._served.append(replace(step, condition=condition))

    def _serve(self, step: VariantStep, later_steps: list[VariantStep]) -> Condition | None:
        """Return the users who can get the step's variants, or None if all must be kept out."""
        if step.weights.only_variant:
            if all(each.weights.is_same(self.weights) for each in (step, *later_steps)):
                return step.condition
            return self._pin(step, later_steps)
        if step.weights.is_same(self.weights):
            return step.condition
        self.failures[step.name] = _SECOND_SPLIT
        return None

    def _pin(self, step: VariantStep, later_steps: list[VariantStep]) -> Condition | None:
        variant = step.weights.only_variant
        admitting = [later for later in later_steps if later.weights.only_variant != self._off_variant]
        is_followed = any(may_overlap(step.condition, later.condition) for later in admitting)
        omitted = [negation(earlier.condition) for earlier in self._served if _would_overrule(step, earlier)]
        built = self._builder.build(all_of(step.condition, *omitted), Place.PIN)
        pin = self.pins.get(variant) or AudienceBuilder(Place.PIN)
        losses = built.losses if pin.has_room(built) else [TOO_MANY_RULES]
        if variant == self._off_variant and (losses or not is_followed):  # outside the audience, they get that value
            return None
        if built.is_everyone:  # a pin has no percentage
            losses = [Loss("a pin for everyone")]
        if losses and (is_followed or built.is_everyone or not pin.has_room(built)):
            self.failures[step.name] = losses[0]
            return None
        pin.add(step.name, built)
        self.pins[variant] = pin
        return built.condition if losses else step.condition

    def split(self, variants: list[str]) -> dict[str, Value]:
        """Return the `split` without its values."""
        split: dict[str, Value] = {variant: self.weights.by_variant.get(variant, 0) for variant in variants}
        if self.weights.by != USERS and not self.weights.only_variant:
            split[BY] = self.weights.by
        if pinned := {variant: pin.entries for variant, pin in sorted(self.pins.items()) if not pin.is_empty}:
            split[PINNED] = dict(pinned)
        return split

    @property
    def is_exact(self) -> bool:
        return not self.failures and not any(note.is_inexact for pin in self.pins.values() for note in pin.notes)

    @property
    def launch_notes(self) -> list[Note]:
        if self.weights.only_variant:
            return []
        return [Note(Kind.PARTIAL, "the variants keep their shares, but OneValue's hash gives them to other users")]


def _would_overrule(step: VariantStep, earlier: VariantStep) -> bool:
    earlier_variant = earlier.weights.only_variant
    if earlier_variant and earlier_variant <= step.weights.only_variant:
        return False
    return may_overlap(step.condition, earlier.condition)
