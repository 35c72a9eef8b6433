"""Find the edits of a rule that let in users whom they do not name, and what their author probably meant."""

from collections.abc import Iterator
from dataclasses import replace

from onevalue.common.text.wording import first_few
from onevalue.document.paths import Path, find
from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.comparisons import Not
from onevalue.flags.audiences.conditions import Condition
from onevalue.flags.audiences.containment import audience_is_within
from onevalue.flags.audiences.rules import RULES_SHOWN_MAX, Rule
from onevalue.flags.audiences.spellings import names_of
from onevalue.flags.controls import Entry
from onevalue.flags.flagd.rules import shown
from onevalue.flags.lint.misspellings import is_misspelling
from onevalue.flags.review.findings import Code, Finding, Level, note
from onevalue.flags.rule_edits import RuleEdit, exclusions_patch
from onevalue.flags.shapes import ENABLED_FOR


def surprises(old: Audience, new: Audience, name: str, path: Path) -> Iterator[Finding]:
    """Review the edit of the rule `name`, in the `enabled_for` of an existing flag, or in a segment."""
    rule = new.rules.get(name)
    if rule is None or audience_is_within(new, old):
        return
    if name in old.rules:
        if lifted := _lifted_conditions(old.rules[name], rule):
            clauses = " and ".join(condition.clause() for condition in lifted)
            text = f"loses the condition {clauses}, so it lets in {_users_of(rule)}"
            surprise = Finding(text, Level.SURPRISE, Code.UNLISTED_VALUES)
            yield surprise.within(f"the rule {shown(name)}", path, in_words="the rule")
    elif rule.share is None:
        text = f"the new rule {shown(name)} lets in {_users_of(rule)}"
        if old.rules:
            text += f". The existing rules stay: {first_few([*map(shown, old.rules)], RULES_SHOWN_MAX)}"
        yield Finding(text, Level.SURPRISE, Code.UNLIMITED_RULE, path)
    elif similar := _similar_rule(old, name):
        yield note(f"the rule {shown(name)} is new, and the rule {shown(similar)} stays", Code.SIMILAR_RULE, path)


def likely_edit(old: Audience, edit: RuleEdit) -> RuleEdit | None:
    """Return what was probably meant instead of an edit with a surprise, if anything."""
    if edit.name in old.rules:
        entries = negated_entries(edit)
        if not entries or old.rules[edit.name].problems:
            return None
        return replace(edit, patch=exclusions_patch({ENABLED_FOR: old.entries}, edit.name, entries))
    if similar := _similar_rule(old, edit.name):
        return replace(edit, name=similar)
    if old.percent:
        return replace(edit, takes_percent=True)
    return replace(edit, patch={**(edit.patch or {}), "percent": 0})


def negated_entries(edit: RuleEdit) -> list[Entry]:
    """Return ("country", "FR") for an edit that sets `country!=FR`."""
    entries = []
    for attribute, given in (edit.patch or {}).items():
        names = names_of(attribute, find(given, (Not.operator,), None)).listed
        entries += [(attribute, name) for name in sorted(names)]
    return entries


def _users_of(rule: Rule) -> str:
    return rule.describe() if rule.share else f"all {rule.describe()}"


def _lifted_conditions(old: Rule, new: Rule) -> list[Condition]:
    """Return the conditions that no longer hold, unless the new rule says which values it admits in their place.

    `country=DE,AT` and `seats>=20` say so. `country!=FR` does not.
    """
    named = set()
    for condition in new.conditions:
        is_kept = any(type(was) is type(condition) and was.given == condition.given for was in _on(condition, old))
        if not (is_kept or isinstance(condition, Not)):
            named.add(condition.key)
    lifted = []
    for was in old.conditions:
        still_holds = any(condition.is_within(was) for condition in _on(was, new))
        if not (still_holds or was.key in named):
            lifted.append(was)
    return lifted


def _on(condition: Condition, rule: Rule) -> list[Condition]:
    """Return a rule's conditions on the same attribute."""
    return [other for other in rule.conditions if other.key == condition.key]


def _similar_rule(audience: Audience, name: str) -> str | None:
    return next((other for other in audience.rules if is_misspelling(name, other)), None)
