"""Generated rules and exceptions for all programs, without the cases in which a provider is known to differ."""

from tests.conformance import steps as do
from tests.conformance.programs import PROGRAMS, PROVIDERS
from tests.support.flags.audience_cases import TEAM
from tests.support.flags.rule_cases import generate_rules

LIMITS = {
    "upload_mb": 25,
    "big_uploads": {"enabled": True, "enabled_for": {"users": ["acme"]}},
    "exceptions": {"upload_mb": {"big_uploads": 500.0}},
}
UPLOADS = tuple(
    (f"{TEAM}.quotas.upload_mb", user, {}, digit) for user, digit in (("acme", "5"), ("ann", "2"), ("", "2"))
)


def may_differ(program, case):
    """Return whether docs/reference/flags.md lists a difference for this case."""
    read = {key: found for key, found in case.attributes.items() if key in case.reads}
    return program in {*PROVIDERS, "typescript"} and isinstance(read.get("plan"), dict)


def _expected(cases):
    return tuple((case.name, case.user, case.attributes, do.result_of(case.expected)) for case in cases)


def evaluation_of_rules(seed):
    """Return the keys of a team, and the steps that evaluate them."""
    keys, cases = generate_rules(seed, flags_count=30, contexts_count=60)
    steps = [do.OfrepEvaluates(_expected(cases) + UPLOADS), do.Evaluates(UPLOADS, kind="integer")]
    for program in PROGRAMS:
        for kind, of_result in (("boolean", bool), ("string", str)):
            chosen = [case for case in cases if isinstance(case.expected, of_result) and not may_differ(program, case)]
            steps.append(do.Evaluates(_expected(chosen), (program,), kind))
    return {**keys, "quotas": LIMITS}, steps
