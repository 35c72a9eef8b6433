"""Ask before a flag gets a spelling that a running Python program of 0.15 cannot evaluate (flags/new_spellings.py)."""

import sys
from typing import TextIO

from onevalue.cli.inputs.prompts import confirm
from onevalue.cli.subcommand import CommandError
from onevalue.cli.writes.reviews import review_of
from onevalue.client.blocking.nodes import Nodes
from onevalue.common.text.escaping import escape_controls
from onevalue.common.text.wording import first_few
from onevalue.document.diffs import differences
from onevalue.document.values import Value
from onevalue.flags.review.findings import WARNINGS_MAX
from onevalue.flags.shapes import DISABLED_FOR, RULES, SPLIT


def confirm_outdated_programs(old: Value, new: Value, nodes: Nodes, out: TextIO, err: TextIO) -> None:
    """Ask if such a program evaluates a changed flag. A script gets a CommandError."""
    if not _may_add_targeting(old, new):  # importing the review is slow, and a kill switch must not wait for it
        return
    findings = review_of(old, new, nodes).outdated_programs
    if not findings:
        return
    reason = escape_controls(first_few([finding.text for finding in findings], WARNINGS_MAX, "; "))
    if not (sys.stdin.isatty() and out.isatty()):
        raise CommandError(f"nothing was written: {reason}. Upgrade onevalue-client there first, or add --yes")
    err.write(f"onevalue: {reason}\n")
    confirm("Write it anyway?", err)


def _may_add_targeting(old: Value, new: Value) -> bool:
    fields = {DISABLED_FOR, RULES, SPLIT}
    return any(isinstance(after, dict) or not fields.isdisjoint(path) for path, _, after in differences(old, new))
