"""Warn about writes that nodes accept, but that break a feature flag or miss it.

Example: `onevalue: written, but programs cannot use flag sale: state must be ENABLED or DISABLED`.
"""

import shlex
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import NamedTuple, TextIO

from onevalue.cli.subcommand import json_text, printable
from onevalue.cli.writes.write_warnings import Warnings
from onevalue.client.responses import Document
from onevalue.common.escaping import ellipsized
from onevalue.document.diffs import differences
from onevalue.document.paths import ABSENT, Path, command_for, path_text
from onevalue.document.values import Value
from onevalue.flags.findings import Finding, Level, note
from onevalue.flags.shapes import Kind, is_audience_flag, resembles_flagd_flag
from onevalue.flags.surroundings import around_changes
from onevalue.store.crdt.registers import leaves

WARNING_LENGTH_MAX = 500

REPLACED_FLAGS_MAX = 10  # maximum number of warnings about flags that plain values have replaced


def warn_about_flags(
    value: Value, done: str, err: TextIO, response: Document | None = None, before: Value = None
) -> None:
    """Print warnings about the flags in a value.

    Args:
        done: the word for what succeeded despite the warnings, such as "written".
        response: the node's response to the write. Its warnings take precedence, because the node knows which consumers
            are configured.
    """
    print_findings([*_findings(value, before, response), *_replacements(before, value)], done, err)
    notes = (response or {}).get("notes")
    if isinstance(notes, list):
        print_findings([note(str(text)) for text in notes], done, err)


def warn_about_plan(
    before: Value, value: Value, response: Document | None, err: TextIO, *, yes: bool, is_dry_run: bool = False
) -> None:
    """Print the findings that a write would add. `yes` accepts the warnings about what is valid, which become notes."""
    known = {finding.text for finding in _findings(before, None, None) if finding.is_invalid}
    if response and not response.get("warnings"):  # a node that checks no flags answers a dry run with an empty list
        response = None
    added = []
    for finding in [*_findings(value, before, response), *_replacements(before, value)]:
        if finding.text in known:  # another team's mistake must not block this
            continue
        is_accepted = yes and not finding.is_invalid
        added.append(finding._replace(level=Level.NOTE) if is_accepted else finding)
    if not is_dry_run:  # the write itself prints the notes
        added = [finding for finding in added if finding.is_warning]
    print_findings(added, "planned", err)


def print_findings(findings: Iterable[Finding], done: str, err: TextIO) -> None:
    for finding in findings:
        text = ellipsized(printable(finding.text), WARNING_LENGTH_MAX)
        if finding.is_warning:
            err.write(f"onevalue: {done}, but {text}\n")
        else:
            Warnings.uncounted(err).write(f"onevalue: note: {text}\n")


def _findings(value: Value, before: Value, response: Document | None) -> list[Finding]:
    """Combine the node's warnings with our own findings, which supply their levels."""
    own: list[Finding] = []
    if isinstance(value, dict):
        from onevalue.flags.checks import flag_findings  # noqa: PLC0415  # slow, and not needed for scalars

        old, new = around_changes(before, value)
        own = flag_findings(new, before=old)
    reported = (response or {}).get("warnings")
    if not isinstance(reported, list):
        return own
    by_text = {finding.text: finding for finding in own}
    found = [by_text.get(text, Finding(text, is_invalid=True)) for text in map(str, reported)]
    if before is None:  # only the node knows which mistakes are new
        return found
    # A node sends no notes about slips, and an older one knows fewer of them. One that serves no flags checks none.
    return found + [finding for finding in own if finding not in found]


def _replacements(before: Value, value: Value) -> list[Finding]:
    return [Finding(text) for text in islice(replaced_flags(before, value), REPLACED_FLAGS_MAX)]


def replaced_flags(before: Value, after: Value) -> Iterator[str]:
    found = differences(before, after)
    plain = {path: new for path, old, new in found if path and isinstance(old, dict) and new is not ABSENT}
    if not plain:
        return
    from onevalue.flags.export import export  # noqa: PLC0415  # as above

    surroundings, _ = around_changes(before, after)
    flags = export(surroundings)
    for path, new in plain.items():
        old = flags.at(path)
        if old is not None and old.kind in {Kind.AUDIENCE, Kind.FLAGD}:
            lost = "audience" if old.kind is Kind.AUDIENCE else "variants and rules"
            quoted = shlex.quote(path_text(path))
            command = f"onevalue flag {quoted} {'on' if new is True else 'off'}"
            undo = f". `onevalue undo {quoted}` reverts that"
            yield f"a plain {json_text(new)} drops the {lost} of {path_text(path)}, unlike `{command}`{undo}"
            if old.kind is Kind.FLAGD and path[:-1] == ("flags",):
                yield "flagd's providers reject a --value-file that has a plain flag. Give them --flags-file"


def warn_about_missed_flags(
    keys: Mapping[Path, Value], before: Value, err: TextIO, for_s: float = 0.0, *, done: str = "written to"
) -> set[Path]:
    """Warn about keys such as `.sale` that were set although the flag is `.flags.sale`, and return their paths."""
    missed = missed_flags(keys, before)
    for miss in missed:
        advice = f"{miss.text} To change it: {command_for(miss.right_values, for_s)}"
        err.write(f"onevalue: {done} {printable(advice)}\n")
    return {miss.path for miss in missed}


class MissedFlag(NamedTuple):
    """A key that was set beside the flag of its name, and the JSON of the keys that would change the flag."""

    path: Path
    right_values: dict[Path, str]

    @property
    def text(self) -> str:
        return f"{path_text(self.path[:1])}, but flag {self.path[0]} is unchanged."


def missed_flags(keys: Mapping[Path, Value], before: Value) -> list[MissedFlag]:
    if not isinstance(before, dict):
        return []
    flags = before.get("flags")
    if not isinstance(flags, dict):
        return []
    from onevalue.flags.controls import switch  # noqa: PLC0415  # as above
    from onevalue.flags.export import export  # noqa: PLC0415  # as above

    missed = []
    for path, new in keys.items():
        name = path[0]
        beside = before.get(path[0])
        has_settings = isinstance(beside, dict) and not (is_audience_flag(beside) or resembles_flagd_flag(beside))
        cleans_up = new is None and name in before  # undoing an earlier such mistake
        if name in flags and name != "flags" and not has_settings and not cleans_up:
            right: dict[Path, Value] = {("flags", *path): new}
            flag = export(before).at(("flags", *path))
            if flag is not None and flag.kind in {Kind.AUDIENCE, Kind.FLAGD} and not isinstance(new, dict | None):
                patch = switch(flag, on=new) if isinstance(new, bool) else {"defaultVariant": new}
                right = dict(leaves(patch, flag.path))
            missed.append(MissedFlag(path, {key: json_text(value) for key, value in right.items()}))
    return missed
