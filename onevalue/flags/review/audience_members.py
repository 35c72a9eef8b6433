"""Flatten an audience and its segments into lists, percentages and rules, which effects.py compares and describes."""

from collections.abc import Sequence
from functools import reduce

from onevalue.common.text.escaping import ellipsized
from onevalue.common.text.wording import and_more, first_few
from onevalue.document.paths import Path, path_text
from onevalue.document.values import canonical
from onevalue.flags.audiences.audience import Audience
from onevalue.flags.audiences.conditions import KEPT_OUT_SHOWN_MAX, Listed, Percent
from onevalue.flags.audiences.name_sets import in_order, without
from onevalue.flags.audiences.rules import Rule
from onevalue.flags.flagd.rules import shown, shown_name

MEMBERS_SHOWN_MAX = 10  # An effect shows this many names of one list, and counts the rest.
LIST_PAIRS_MAX = 100  # For more pairs of lists, joining each side is faster than comparing each pair.
PHRASE_LENGTH_MAX = 120  # of one name or value


class AudienceMembers:
    """An audience with its segments flattened.

    Attributes:
        names: the lists, by attribute or "users". They are not joined, because many flags may share a large one.
        percents: by the path of their segment, or () for the flag's own. Each selects different users.
        rules: by that path and their name.
        shown_max: how many names of one list, and how many rules, to describe.
    """

    def __init__(self, *, keeps_out: bool = False) -> None:
        self.shown_max = KEPT_OUT_SHOWN_MAX if keeps_out else MEMBERS_SHOWN_MAX
        self.names: dict[str, list[frozenset[str]]] = {}
        self.percents: dict[Path, float] = {}
        self.rules: dict[tuple[Path, str], Rule] = {}

    def add(self, audience: Audience, segment: Path) -> None:
        for condition in audience.conditions:
            if isinstance(condition, Listed):
                self.names.setdefault(condition.key, []).append(condition.names)
            elif isinstance(condition, Percent):
                self.percents[segment] = condition.percent
        for name, rule in audience.rules.items():
            self.rules[segment, name] = rule

    def beyond(self, other: AudienceMembers) -> list[str]:
        """Describe the members that `other` lacks, apart from percentages and rules."""
        phrases = []
        for key, lists in sorted(self.names.items()):
            added = _names_beyond(lists, other.names.get(key, []))
            if added:
                phrases.append(names_text(key, in_order(added), self.shown_max))
        return phrases

    def describe(self) -> str:
        shares = [share_text(percent, segment) for segment, percent in self.percents.items()]
        rules = [rule.describe() for rule in self.rules.values() if not rule.is_void]
        return first_few(shares + self.beyond(AudienceMembers()) + rules, self.shown_max, ", or ")


def _names_beyond(lists: list[frozenset[str]], others: list[frozenset[str]]) -> frozenset[str]:
    if len(lists) * len(others) > LIST_PAIRS_MAX:
        return frozenset().union(*lists).difference(*others)
    largest_first = sorted(others, key=len, reverse=True)  # the flags of a segment share the result of that step
    rests = [rest for names in lists if (rest := reduce(without, largest_first, names))]
    return rests[0] if len(rests) == 1 else frozenset().union(*rests)


def names_text(key: str, names: Sequence[str], shown_max: int) -> str:
    quoted = [ellipsized(canonical(name).decode(), PHRASE_LENGTH_MAX) for name in names[:shown_max]]
    if key != "users":
        quoted = [f"{shown(key)}={name}" for name in quoted]
    return ", ".join(quoted) + and_more(len(names) - len(quoted))


def share_text(percent: float, segment: Path) -> str:
    if segment:
        return f"{percent:g}% of users through {shown_name(path_text(segment))}"
    return f"{percent:g}% of users"
