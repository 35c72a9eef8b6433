"""Convert the variants of an Unleash flag into a `split`. Payloads become its values.

The first strategy that matches chooses among its own variants. If it has none, the flag's variants apply, and first
their overrides.
"""

from typing import Final

from onevalue.common.errors import RemoteProtocolError
from onevalue.document.values import Value, is_same, parse_json
from onevalue.flags.audiences.splits import OFF
from onevalue.flags.flagd.rules import shown
from onevalue.flags.imports.conditions import EVERYONE, USERS, Condition, all_of, any_of
from onevalue.flags.imports.fields import Record, items, optional, records, required, text
from onevalue.flags.imports.imported_flags import ImportedFlag, InexpressibleError
from onevalue.flags.imports.notes import Kind, Note
from onevalue.flags.imports.rule_builder import RuleBuilder
from onevalue.flags.imports.split_plan import SplitPlan, VariantStep, Weights
from onevalue.flags.imports.unleash.constraints import attribute_of, supply_notes, with_values
from onevalue.flags.imports.unleash.rollouts import field_of, parameters_of
from onevalue.flags.imports.variant_names import values_problem, variant_names
from onevalue.flags.shapes import SPLIT, VALUES

NO_VARIANT: Final = {"name": "disabled", "weight": 1}  # what Unleash gives if a strategy admits a user without any


def add_split(
    flag: ImportedFlag, feature: Record, strategies: list[tuple[Record, Condition]], builder: RuleBuilder
) -> None:
    """Add the split, or a note. The flag's audience stays as it is, because programs also read the flag itself."""
    owners = [feature, *(strategy for strategy, _ in strategies)]
    if not strategies or not any(records(owner, "variants") for owner in owners):
        return
    try:
        _Variants(feature, strategies).add_split(flag, builder)
    except InexpressibleError as error:
        flag.notes.append(Note(Kind.LEFT_OUT, f"its variants, because {error}"))


class _Variants:
    def __init__(self, feature: Record, strategies: list[tuple[Record, Condition]]) -> None:
        self._strategies = strategies
        self._fallback = records(feature, "variants") or [NO_VARIANT]
        self._payloads: dict[str, Value] = {}
        for strategy, _ in strategies:
            for variant in records(strategy, "variants") or self._fallback:
                name = required(variant, "name", str)
                payload = _payload_of(variant)
                if not is_same(self._payloads.setdefault(name, payload), payload):
                    raise InexpressibleError(f"the variant {shown(name)} has several payloads")
        self._names = dict(zip(self._payloads, variant_names([*self._payloads]), strict=True))
        self._fields: list[str] = []  # those of the context that choose a variant

    def add_split(self, flag: ImportedFlag, builder: RuleBuilder) -> None:
        values = self._values()
        plan = SplitPlan(self._steps(), builder)
        if not plan.is_exact:
            raise InexpressibleError(next(map(str, plan.failures.values()), "no pin can select their users exactly"))
        split = plan.split([*self._names.values()])
        if any(name != value for name, value in values.items()):
            split[VALUES] = values
        flag.set(SPLIT, split)
        flag.notes += [*plan.launch_notes, *supply_notes(self._fields)]
        if not plan.weights.only_variant:
            hashed = "a user" if plan.weights.by == USERS else plan.weights.by
            flag.notes.append(
                Note(Kind.HINT, f"a check without {hashed} gets the heaviest variant, and not a random one")
            )
        if values[OFF] != OFF:
            text = f"users without a payload get {shown(values[OFF])}, and not the program's default"
            flag.notes.append(Note(Kind.HINT, text))
        for pin in plan.pins.values():
            flag.use(pin)

    def _values(self) -> dict[str, Value]:
        """Without any payload, a variant's value is its name in Unleash."""
        payloads = [payload for payload in self._payloads.values() if payload is not None]
        values: dict[str, Value] = {ours: theirs for theirs, ours in self._names.items()}
        values[OFF] = OFF
        if payloads:
            empty = type(payloads[0])()
            values = {self._names[name]: empty if given is None else given for name, given in self._payloads.items()}
            values[OFF] = empty
        if problem := values_problem([values[name] for name in self._names.values()]):
            raise InexpressibleError(f"no split can have them: {problem}")
        return values

    def _steps(self) -> list[VariantStep]:
        """Only users who get the flag reach the split, so the final strategies with the same variants need no test."""
        choices = [self._choices(strategy) for strategy, _ in self._strategies]
        steps: list[VariantStep] = []
        for position, (_, condition) in enumerate(self._strategies):
            is_rest = all(later == choices[position] for later in choices[position:])
            for override, weights in choices[position]:
                users = override if is_rest else all_of(condition, override)
                steps.append(VariantStep(f"step {len(steps) + 1}", users, weights))
            if is_rest or condition == EVERYONE:
                break
        return steps

    def _choices(self, strategy: Record) -> list[tuple[Condition, Weights]]:
        """Return the overrides for the users of a strategy, and then the weights for all others."""
        if variants := records(strategy, "variants"):
            return [(EVERYONE, self._weights(variants, text(parameters_of(strategy), "stickiness")))]
        choices = []
        for variant in self._fallback:
            overrides = [self._override(override) for override in records(variant, "overrides")]
            if overrides:
                choices.append((any_of(*overrides), Weights({self._names[variant["name"]]: 1})))
        return [*choices, (EVERYONE, self._weights(self._fallback, text(self._fallback[0], "stickiness")))]

    def _override(self, override: Record) -> Condition:
        field = required(override, "contextName", str)
        self._fields.append(field)
        return with_values(field, items(override, "values", str))

    def _weights(self, variants: list[Record], stickiness: str) -> Weights:
        by_variant: dict[str, float] = {}
        for variant in variants:
            name = self._names[variant["name"]]
            if (weight := required(variant, "weight", int)) > 0:
                by_variant[name] = by_variant.get(name, 0) + weight
        if not by_variant:
            raise InexpressibleError("none has a weight")
        if len(by_variant) == 1:
            return Weights(by_variant)
        attribute = None if stickiness == "random" else attribute_of(field_of(stickiness))
        if attribute is None:
            raise InexpressibleError(f"OneValue cannot express the stickiness {shown(stickiness)}")
        self._fields.append(stickiness)
        return Weights(by_variant, attribute.name)


def _payload_of(variant: Record) -> Value:
    """Unleash sends each payload as a string, and leaves it to the program to parse JSON and numbers."""
    payload: Record | None = optional(variant, "payload", dict)
    if not payload:
        return None
    given = required(payload, "value", str)
    if text(payload, "type") not in {"json", "number"}:
        return given
    try:
        return parse_json(given.encode())
    except RemoteProtocolError:
        raise InexpressibleError(f"the payload of {shown(variant['name'])} is not valid JSON") from None
