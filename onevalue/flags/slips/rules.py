"""Slips in rules, and entries that were probably meant as a rule."""

from collections.abc import Iterator

from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.comparisons import EndsWith, NumberBound
from onevalue.flags.audiences.rules import Rule
from onevalue.flags.findings import Finding, Level, note
from onevalue.flags.flagd.rules import PERCENT, shown
from onevalue.flags.shapes import PERCENT_BY, RULES


def slips_in_rule(rule: Rule) -> Iterator[Finding]:
    if rule.problems:
        return
    if not rule.given:
        yield Finding("there is no condition, so it matches nobody")
    for condition in rule.conditions:
        if condition.is_empty:
            yield Finding(f"{shown(condition.key)} lists nothing, so the rule matches nobody")
        elif isinstance(condition, EndsWith) and "mail" in condition.key.lower():
            yield from _bare_domains(condition)
        elif isinstance(condition, NumberBound) and "version" in condition.key.lower():
            form = f'"version_{condition.operator}": "{condition.given}"'
            yield note(f"{shown(condition.key)} is compared as a number. For a version such as 2.10.1, write {form}")


def _bare_domains(condition: EndsWith) -> Iterator[Finding]:
    for suffix in condition.affixes:
        if "@" not in suffix and not suffix.startswith("."):
            domain = shown(suffix)
            yield note(f"{shown(condition.key)} also matches ann@other{domain}. For that domain only, write @{domain}")


def slips_beside_rules(audience: Audience) -> Iterator[Finding]:
    attributes = sorted(audience.lists.keys() - {"users"})
    if audience.rules and 0 < audience.percent < PERCENT and not audience.keeps_out:
        text = (
            f"the percent beside the rules includes {audience.percent:g}% of all users, even if they match no rule."
            " For only the rules, set it to 0, as in: onevalue flag .PATH 0%"
        )
        yield Finding(text, level=Level.NOTE, has_page_version=True)
    if PERCENT_BY in attributes:
        form = f'"{RULES}": {{"NAME": {{"percent": 20, "{PERCENT_BY}": "org"}}}}'
        yield Finding(f"{PERCENT_BY} works only inside a rule, as in {form}")
    elif audience.rules and audience.percent == PERCENT:
        yield Finding(
            f"percent is {PERCENT}, so everyone matches, whatever the rules say. For only the rules, set it to 0"
        )
    elif attributes and 0 < audience.percent < PERCENT:
        listed = audience.written[attributes[0]]
        conditions = f'"{shown(listed.key)}": {shown([*sorted(audience.lists[listed.key])])}'
        yield note(
            f"all {listed.describe()} match, and so do {audience.percent:g}% of the others. For {audience.percent:g}%"
            f' of only those, write "{RULES}": {{"NAME": {{{conditions}, "percent": {audience.percent:g}}}}}'
        )
