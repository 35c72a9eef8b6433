"""Convert the steps of a LaunchDarkly flag that serves strings, numbers or objects into a `split` with values."""

from dataclasses import replace

from onevalue.document.values import Value, is_same
from onevalue.flags.audiences.splits import OFF
from onevalue.flags.imports.conditions import all_of, is_present, negation
from onevalue.flags.imports.first_match import Step
from onevalue.flags.imports.imported_flags import ImportedFlag
from onevalue.flags.imports.launchdarkly.clauses import WEIGHT_TOTAL, percent_of
from onevalue.flags.imports.launchdarkly.steps import SourceStep, up_to_last_admission
from onevalue.flags.imports.notes import Kind, Note
from onevalue.flags.imports.rule_builder import RuleBuilder
from onevalue.flags.imports.split_plan import SplitPlan, VariantStep, Weights
from onevalue.flags.imports.variant_names import variant_names
from onevalue.flags.shapes import SPLIT, VALUES


class Variations:
    """The values of one flag. Users outside its audience get the value at `off_index`."""

    def __init__(self, values: list[Value], off_index: int) -> None:
        self._values = values
        self._off_index = off_index
        self._names = variant_names(values)

    def split_for_nobody(self) -> Value:
        weights: dict[str, Value] = dict.fromkeys(self._names, 0)
        return self._with_values(weights | {self._names[self._off_index]: 100}, self._names)

    def add_split(self, flag: ImportedFlag, source_steps: list[SourceStep], builder: RuleBuilder) -> list[Step]:
        """Write the split, and return the steps of the flag's audience."""
        steps = up_to_last_admission(source_steps, {self._off_index})
        if not steps:
            return []
        names = self._names
        plan = self._plan(steps, names, builder)
        if not plan.is_exact:
            numbered = self._numbered_names(steps)
            numbered_plan = self._plan(steps, numbered, builder)
            if numbered_plan.is_exact or len(numbered_plan.failures) < len(plan.failures):
                names, plan = numbered, numbered_plan
        flag.set(SPLIT, self._with_values(plan.split(names), names))
        flag.notes += [
            Note(Kind.NARROWER, f"{name} gives the off value: {loss}") for name, loss in plan.failures.items()
        ]
        flag.notes += plan.launch_notes
        for pin in plan.pins.values():
            flag.use(pin)
        return plan.audience_steps

    def _with_values(self, split: dict[str, Value], names: list[str]) -> Value:
        values = dict(zip(names, self._values, strict=True))
        return split | {VALUES: values | {OFF: self._values[self._off_index]}}

    def _numbered_names(self, steps: list[SourceStep]) -> list[str]:
        """Pins apply in the order of their names. So these names sort in the order of the steps."""
        fixed = [index for step in steps if len(step.weights) == 1 for index in step.weights]
        order = list(dict.fromkeys([*fixed, *range(len(self._names))]))
        width = len(str(len(order)))
        return [f"{order.index(index) + 1:0{width}}_{name}" for index, name in enumerate(self._names)]

    def _plan(self, steps: list[SourceStep], names: list[str], builder: RuleBuilder) -> SplitPlan:
        variant_steps = []
        for step in steps:
            for part in self._without_unhashed_checks(step, names):
                weights = {names[index]: percent_of(weight) for index, weight in part.weights.items()}
                variant_steps.append(VariantStep(part.name, part.condition, Weights(weights, part.by.name)))
        return SplitPlan(variant_steps, builder, names[self._off_index])

    def _without_unhashed_checks(self, step: SourceStep, names: list[str]) -> list[SourceStep]:
        """A check with nothing to hash gets the first variation there, and the heaviest here. It must not get that."""
        first = next(iter(step.weights))
        heaviest = min(step.weights, key=lambda index: (-step.weights[index], names[index]))
        if is_same(self._values[first], self._values[heaviest]):
            return [step]
        has_id = is_present(step.by)
        unhashed = SourceStep(step.name, all_of(step.condition, negation(has_id)), {first: WEIGHT_TOTAL})
        return [unhashed, replace(step, condition=all_of(step.condition, has_id))]
