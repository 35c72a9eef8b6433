"""Find the running programs that cannot evaluate what a change writes (flags/new_spellings.py).

Only the Python client of 0.15 is affected. Node.js and flagd's providers get rules that the node has compiled.
"""

from collections.abc import Iterator, Mapping

from onevalue.common.text.wording import first_few
from onevalue.document.paths import Path, path_text
from onevalue.document.values import Value
from onevalue.features.usage.lookup import Check, FlagNames, Usage, Way
from onevalue.features.usage.records import OUTDATED_PYTHON
from onevalue.flags.export.exported_flag import ExportedFlag
from onevalue.flags.flagd.rules import shown_name
from onevalue.flags.new_spellings import introduced_spellings, spelling_in_words
from onevalue.flags.review.findings import Code, Emphasis, Finding, note
from onevalue.flags.shapes import BY, PINNED, VALUES, WITHOUT, segment_path

PROGRAMS_SHOWN_MAX = 5

_OF_SPLITS = frozenset((BY, PINNED, VALUES))


def spellings_by_path(old: Value, new: Value) -> dict[Path, set[str]]:
    found: dict[Path, set[str]] = {}
    for path, spelling in introduced_spellings(old, new):
        found.setdefault(path, set()).add(spelling)
    return found


def spellings_of(flag: ExportedFlag, document: Value, introduced: Mapping[Path, set[str]]) -> frozenset[str]:
    """Return the spellings that a change introduces to a flag or to its segments."""
    if not introduced:
        return frozenset()
    paths = [flag.path, *filter(None, (segment_path(document, flag.path, name) for name in flag.segments))]
    return frozenset(spelling for path in paths for spelling in introduced.get(path, ()))


def outdated_programs(
    usage: Usage, flag: ExportedFlag, names: FlagNames, spellings: frozenset[str]
) -> Iterator[Finding]:
    """Yield a finding if a running program cannot evaluate a flag with these new spellings. Commands then ask."""
    if not spellings:
        return
    checks = [check for check in usage.checks_of(flag, names) if usage.is_live(check) and _fails(check, spellings)]
    if not checks:
        return
    programs = first_few(sorted({check.application.name for check in checks}), PROGRAMS_SHOWN_MAX)
    text = (
        f"{shown_name(path_text(flag.path))} is evaluated in {programs} by the Python client of 0.15, which cannot"
        f" evaluate {' or '.join(map(spelling_in_words, sorted(spellings)))}, so {_consequence_of(spellings)}"
    )
    yield note(text, Code.OUTDATED_PROGRAM, flag.path, Emphasis.DANGER)


def _fails(check: Check, spellings: frozenset[str]) -> bool:
    """An invalid split leaves the flag itself intact, so it concerns only the programs that ask for a variant."""
    is_affected = check.way is Way.VARIANT or not spellings <= _OF_SPLITS
    return is_affected and bool(check.current(OUTDATED_PYTHON))


def _consequence_of(spellings: frozenset[str]) -> str:
    if WITHOUT in spellings:
        return "the flag is false there"
    if spellings <= _OF_SPLITS:
        return "the variant is the default in the code"
    return "such a rule lets nobody in there, or keeps everyone out"
