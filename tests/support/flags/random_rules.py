"""Random rules in flagd's format that are as costly as the export allows, and the bounds of their cost."""

import bisect
import random
from functools import cache

from onevalue.document.values import VALUE_SIZE_DEFAULT, canonical
from onevalue.flags.export.exported_document import export
from onevalue.flags.flagd.rule_cost import LOOPS
from onevalue.flags.flagd.rules import OPERATORS

RULE_TIME_MAX_S = 1
RULE_MEMORY_MAX = 64 * 1024 * 1024
SEEDS = range(100)
SCALES = (1, 2, 3, 4, 6, 8, 12, 16, 22, 30, 45, 70, 100, 150, 220, 330, 500, 750, 1100, 1700, 2500)

ON = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
CONTEXT = {"list": list(range(50)), "rows": [[1, 2, 3]] * 15, "text": "a" * 50}
OTHER_OPERATORS = sorted(OPERATORS.keys() - {*LOOPS, "var", "log"})  # `log` prints, and Node.js lacks it


class RuleMaker:
    """Makes a random rule. The seed decides its structure, and the scale the length of its lists and strings."""

    def __init__(self, seed, scale):
        self.rng = random.Random(seed)
        self.scale = scale
        self.shared = {}

    def loop(self, depth, variables):
        name = self.rng.choice([*LOOPS, "reduce", "reduce", "map"])
        items = self.rng.choice([[1] * self.scale, ["ab"] * self.scale, self.rule(depth - 1, variables)])
        if name != "reduce":
            return {name: [items, self.rule(depth - 1, ["", "", "0", "../../list", "../iterator"])]}
        body = self.rule(depth - 1, [*["accumulator"] * 5, "current", "accumulator.0"])
        return {name: [items, body, self.rng.choice([3, "a" * self.scale, [1] * self.scale])]}

    def rule(self, depth, variables):
        kind = self.rng.choice(["variable", "literal"] if depth <= 0 else ["loop", "join", "join", "other", "variable"])
        if kind == "loop":
            return self.loop(depth, variables)
        if kind == "variable":
            return {"var": self.rng.choice(variables)}
        if kind == "literal":
            return self.rng.choice([3, True, "a" * self.scale, [1] * self.scale, [[]] * self.scale])
        name = self.rng.choice(["merge", "cat", "*", "list", "$ref"] if kind == "join" else OTHER_OPERATORS)
        arguments = [
            self.rule(depth - self.rng.choice([1, 1, 2]), variables) for _ in range(self.rng.choice([1, 2, 3]))
        ]
        if name == "$ref" and "$ref" not in repr(arguments):
            reference = f"r{len(self.shared)}"
            self.shared[reference] = {"merge": arguments}
            return {"$ref": reference}
        return arguments if name in {"list", "$ref"} else {name: arguments}


def document_of(seed, scale):
    maker = RuleMaker(seed, scale)
    rule = maker.loop(maker.rng.choice([2, 3, 4]), [*CONTEXT])
    consumed = maker.rng.choice([rule, {"cat": [rule]}, {"in": [rule, [rule]]}])
    return {"ads": {**ON, "targeting": consumed}, "shop": True, "$evaluators": maker.shared}


def is_refused(document):
    return len(canonical(document)) > VALUE_SIZE_DEFAULT or "ads" not in export(document).flags


@cache
def largest_accepted():
    """Return the export of each seed's rule, at the largest scale that is valid."""
    exports = {}
    for seed in SEEDS:
        valid_count = bisect.bisect(SCALES, False, key=lambda scale, seed=seed: is_refused(document_of(seed, scale)))
        if valid_count:
            exports[seed] = export(document_of(seed, SCALES[valid_count - 1]))
    return exports
