"""Probable mistakes in rules, and entries that were probably meant as a rule."""

from collections.abc import Iterator
from itertools import combinations

from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.comparisons import EndsWith, NumberBound
from onevalue.flags.audiences.numbers import names_version, resembles_version
from onevalue.flags.audiences.rules import Rule
from onevalue.flags.flagd.rules import PERCENT, SHOWN_LENGTH_MAX, shown
from onevalue.flags.lint.misspellings import is_misspelling
from onevalue.flags.review.findings import Code, Emphasis, Finding, note
from onevalue.flags.shapes import PERCENT_BY, RULES


def mistakes_in_rule(rule: Rule) -> Iterator[Finding]:
    if rule.problems:
        return
    if not rule.given:
        yield Finding("there is no condition, so it matches nobody")
    for one, other in combinations(sorted({condition.key for condition in rule.conditions}), 2):
        if is_misspelling(one[:SHOWN_LENGTH_MAX], other[:SHOWN_LENGTH_MAX]):
            yield note(
                f"a user needs both {shown(one)} and {shown(other)}. If one is misspelt, the rule matches nobody"
            )
    for condition in rule.conditions:
        if condition.is_empty:
            yield Finding(f"{shown(condition.key)} lists nothing, so the rule matches nobody", code=Code.EMPTY_RULE)
        elif isinstance(condition, EndsWith) and "mail" in condition.key.lower():
            yield from _bare_domains(condition)
        elif isinstance(condition, NumberBound) and _may_be_version(condition, rule):
            form = f'"version_{condition.operator}": "{condition.given}"'
            major, minor, *_ = f"{condition.given}.0".split(".")
            yield note(
                f'{shown(condition.key)} is compared as a number, so a string such as "2.10" never matches.'
                f" For a version, write {form}, which is {major}.{minor}.0 in --where"
            )


def _may_be_version(bound: NumberBound, rule: Rule) -> bool:
    if names_version(bound.key) or resembles_version(str(bound.given)):
        return True
    return any(other.key == bound.key and other.needs_string for other in rule.conditions)


def _bare_domains(condition: EndsWith) -> Iterator[Finding]:
    for suffix in condition.affixes:
        if "@" not in suffix and not suffix.startswith("."):
            domain = shown(suffix)
            yield note(f"{shown(condition.key)} also matches ann@other{domain}. For that domain only, write @{domain}")


def percent_beside_rules(old: Audience, new: Audience, *, is_first_commit: bool = False) -> Iterator[Finding]:
    """Say that rules do not limit the percentage beside them, if a change raises that or adds a rule."""
    adds_rule = not new.rules.keys() <= old.rules.keys()
    if not new.percent or not (adds_rule or new.percent > old.percent):
        return
    is_everyone = new.percent == PERCENT
    text = f"the percent beside the rules includes {new.percent:g}% of all users, even if they match no rule"
    if is_everyone:
        text = f"percent is {PERCENT}, so everyone matches, whatever the rules say"
    if not adds_rule:  # a launch outgrows its rules, which needs saying only at its first step
        emphasis = Emphasis.REDUNDANT if old.percent or is_everyone else Emphasis.NORMAL
        yield note(text, Code.PERCENT_BESIDE_RULES, emphasis=emphasis)
        return
    if not is_everyone:  # "staff, or 10% of all users" is an ordinary audience
        yield note(text, Code.PERCENT_BESIDE_RULES)
        return
    finding = Finding(f"{text}. For only the rules, set it to 0", code=Code.PERCENT_BESIDE_RULES)
    is_failed_restriction = old.percent == PERCENT and not old.rules
    if is_failed_restriction or is_first_commit:
        yield finding
    else:
        yield finding.as_note()


def mistakes_beside_rules(audience: Audience) -> Iterator[Finding]:
    attributes = sorted(audience.lists.keys() - {"users"})
    if PERCENT_BY in attributes:
        form = f'"{RULES}": {{"NAME": {{"percent": 20, "{PERCENT_BY}": "org"}}}}'
        yield Finding(f"{PERCENT_BY} works only inside a rule, as in {form}")
    elif attributes and 0 < audience.percent < PERCENT:
        listed = audience.written[attributes[0]]
        conditions = f'"{shown(listed.key)}": {shown([*sorted(audience.lists[listed.key])])}'
        share = f"{audience.percent:g}%"
        text = f"all {listed.describe()} match, and so do {share} of the others. For {share} of only those,"
        form = f'"{RULES}": {{"NAME": {{{conditions}, "percent": {audience.percent:g}}}}}'
        yield note(f"{text} write {form}").worded(f"{text} add a rule")
