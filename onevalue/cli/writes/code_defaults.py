"""Ask before a killed flag is removed while a program reports that the default in its code is true.

The node does not refuse such a write, because any read token can send a report.
"""

import sys
from typing import TextIO

from onevalue.cli.inputs.prompts import confirm
from onevalue.cli.subcommand import CommandError
from onevalue.cli.writes.reviews import review_of
from onevalue.client.blocking.nodes import Nodes
from onevalue.common.text.escaping import escape_controls
from onevalue.common.text.wording import first_few
from onevalue.document.diffs import differences
from onevalue.document.paths import ABSENT
from onevalue.document.values import Value
from onevalue.flags.review.findings import WARNINGS_MAX, Finding


def confirm_code_defaults(old: Value, new: Value, nodes: Nodes, out: TextIO, err: TextIO) -> None:
    """Raise CommandError if a removal would turn a flag on, unless the user at a terminal agrees."""
    if not _removes_keys(old, new):  # a kill switch must not wait for a review
        return
    findings = review_of(old, new, nodes).revived_by_default
    if not findings:
        return
    reason = revival_text(findings)
    if not (sys.stdin.isatty() and out.isatty()):
        raise CommandError(f"nothing was written: {reason}. To remove it anyway, repeat the command with --yes")
    err.write(f"onevalue: {reason}\n")
    confirm("Remove it anyway?", err)


def revival_text(findings: list[Finding]) -> str:
    return escape_controls(first_few([finding.text for finding in findings], WARNINGS_MAX, "; "))


def _removes_keys(old: Value, new: Value) -> bool:
    return any(after is ABSENT or isinstance(before, dict) for _, before, after in differences(old, new))
