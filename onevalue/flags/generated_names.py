"""Name the rules and exceptions that the user of the web UI has not named, and recognize such names.

Keys of the same name merge, so a name that is merely unused here is not enough: another cluster, or the other side of
a partition, could choose it for something else. Each name therefore ends with a random suffix.
"""

import re
from collections.abc import Collection, Iterator

from onevalue.document.paths import Path, path_text
from onevalue.flags.flagd.rules import shown
from onevalue.flags.shapes import DISABLED_FOR, ENABLED_FOR

SUGGESTED_NAME_LENGTH_MAX = 40
SUFFIX_LENGTH = 6
SUFFIX_PATTERN = f"[0-9a-f]{{{SUFFIX_LENGTH}}}"

_NUMBERS = range(999, 99, -1)  # of equal length, so that they sort as strings too


def describe_rule_at(rule: Path) -> str:
    """Return a phrase such as "the rule germany of .shop.nav", without a generated name and the flag's fields."""
    title = "a rule" if is_generated_rule_name(rule[-1]) else f"the rule {shown(rule[-1])}"
    owner = rule[:-3] if rule[-3] in {ENABLED_FOR, DISABLED_FOR} else rule[:-2]
    return f"{title} of {path_text(owner)}"


def rule_name(phrase: str, suffix: str) -> str:
    return f"{_as_name(phrase)}_{suffix}"


def is_generated_rule_name(name: str) -> bool:
    """Return whether a rule's name looks generated. Use this only to decide what to show."""
    return re.fullmatch(rf"\w+_{SUFFIX_PATTERN}", name) is not None


def exception_names(setting: str, suffix: str, taken: Collection[str], *, is_rule: bool) -> Iterator[str]:
    """Yield names such as `mb_custom_999_3fa9c2`, counting down. Skip the numbers that are taken, with any suffix."""
    used = {*taken, *(name.rpartition("_")[0] for name in taken)}
    # "custom" sorts before "exception", and both before names like `mb_for_acme`, which 0.7 stored.
    stem = _as_name(setting) + ("_exception" if is_rule else "_custom")
    for pattern in ("{stem}_{number}", "{number}_{stem}"):  # the second precedes a name such as `big_uploads`
        for number in _NUMBERS:
            numbered = pattern.format(stem=stem, number=number)
            if numbered not in used:
                yield f"{numbered}_{suffix}"


def is_exception_name(name: str, setting: str) -> bool:
    """Return whether a flag's name looks generated for this setting. Those that 0.8 stored have no suffix."""
    stem = f"{_as_name(setting)}_(custom|exception)"
    return re.fullmatch(rf"({stem}_\d{{3}}|\d{{3}}_{stem})(_{SUFFIX_PATTERN})?", name) is not None


def _as_name(phrase: str) -> str:
    return "_".join(re.findall(r"\w+", phrase.lower()))[:SUGGESTED_NAME_LENGTH_MAX] or "unnamed"
