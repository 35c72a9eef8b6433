"""Rules, exceptions, parents and splits for all programs, without the cases in which a provider is known to differ."""

from tests.conformance import steps as do
from tests.conformance.programs import PROGRAMS, PROVIDERS
from tests.support.flags.audience_cases import TEAM
from tests.support.flags.rule_cases import VARIANT_VALUES, cases_of, generate_rules

LIMITS = {
    "upload_mb": 25,
    "big_uploads": {"enabled": True, "enabled_for": {"users": ["acme"]}},
    "exceptions": {"upload_mb": {"big_uploads": 500.0}},
}
UPLOADS = tuple(
    (f"{TEAM}.quotas.upload_mb", user, {}, digit) for user, digit in (("acme", "5"), ("ann", "2"), ("", "2"))
)

PLANS = ("free", "pro", "team")
PINS = {
    "blue": {"users": ["user-1", "user-2"], "rules": {"qa": {"email": {"contains": "+qa"}, "plan": "free"}}},
    "green": {"segments": ["testers"]},
}


def _experiment(parents, values, **options):
    return {
        "enabled": True,
        "enabled_for": {"rules": {"most": {"plan": [*PLANS], "percent": 80}}},
        "disabled_for": {"$without": [f"{TEAM}.{parent}" for parent in parents]},
        "split": {"blue": 40, "green": 60, "pinned": PINS, "values": values, **options},
    }


STRINGS, INTEGERS, FRACTIONS, OBJECTS = VARIANT_VALUES
EXPERIMENTS = {
    "cart": True,
    "login": {
        "enabled": True,
        "enabled_for": {"segments": ["testers"], "rules": {"most": {"plan": [*PLANS], "percent": 70}}},
    },
    "pay": _experiment(["cart"], STRINGS),
    "button": _experiment(["login"], OBJECTS, by="org"),
    "ranking": _experiment(["cart", "login"], INTEGERS, by="org"),
    "discount": _experiment(["login"], FRACTIONS),
    "fee": "plain",
    "exceptions": {"fee": {"button": "big", "pay": "small"}},
    "segments": {"testers": {"rules": {"team": {"email": {"contains": ["7@", "7+"]}, "plan": "team"}}}},
}
"""A switch and a flag with a percentage are the parents of four experiments. Two of those have exceptions."""


def may_differ(program, case):
    """Return whether docs/reference/flags.md lists a difference for this case."""
    read = {key: found for key, found in case.attributes.items() if key in case.reads}
    if program == "java" and read.get("app") == "2.x":
        return True
    return program in {*PROVIDERS, "typescript"} and isinstance(read.get("plan"), dict)


def _expected(cases):
    return tuple((case.name, case.user, case.attributes, do.result_of(case.expected)) for case in cases)


def _type_of(split):
    values = [*split.get("values", {"off": "off"}).values()]
    if any(isinstance(value, float) for value in values):
        return "float"
    return {str: "string", int: "integer", dict: "object"}[type(values[0])]


def _evaluations(keys, cases):
    splits = {key: item["split"] for key, item in keys.items() if isinstance(item, dict) and "split" in item}
    types = {f"{TEAM}.{key}.variant": _type_of(split) for key, split in splits.items()}
    for program in PROGRAMS:
        comparable = [case for case in cases if not may_differ(program, case)]
        yield do.GetsVariants(tuple(case for case in comparable if case.label), types, (program,))
        for kind, of_result in (("boolean", bool), ("string", str)):
            chosen = [case for case in comparable if isinstance(case.expected, of_result) and not case.label]
            yield do.Evaluates(_expected(chosen), (program,), kind)


def evaluation_of_rules(seed):
    """Return the keys of a team, and the steps that evaluate them."""
    keys, cases = generate_rules(seed, flags_count=30, contexts_count=60)
    plain = _expected(case for case in cases if not case.label)
    steps = [do.OfrepEvaluates(plain + UPLOADS), do.Evaluates(UPLOADS, kind="integer"), *_evaluations(keys, cases)]
    return {**keys, "quotas": LIMITS}, steps


def evaluation_of_experiments(keys):
    """Return the steps in which 1,000 users evaluate a version of EXPERIMENTS."""
    cases = []
    for number in range(1000):
        attributes = {"email": f"user{number}{'+qa' * (number % 9 == 0)}@shop.example", "plan": PLANS[number % 3]}
        if number % 11:
            attributes["org"] = number % 97 if number % 2 else f"org-{number % 97}"
        for key in ("pay", "button", "ranking", "discount", "fee"):
            cases += cases_of(keys, key, f"user-{number}", attributes)
    return [*_evaluations(keys, cases)]
