"""Ask before a killed flag is removed while a program reports that the default in its code is true.

The node refuses such a write unless it has a condition. Any read token can send a report, so a condition is enough.
"""

import sys
from typing import TextIO

from onevalue.cli.inputs.prompts import confirm
from onevalue.cli.subcommand import CommandError
from onevalue.cli.writes.reviews import review_of
from onevalue.cli.writes.writing import Write
from onevalue.client.blocking.nodes import Nodes
from onevalue.client.responses import Reading
from onevalue.common.text.escaping import escape_controls
from onevalue.common.text.wording import first_few
from onevalue.document.diffs import differences
from onevalue.document.paths import ABSENT
from onevalue.document.values import Value
from onevalue.flags.review.findings import WARNINGS_MAX, Finding


def confirm_code_defaults(old: Value, new: Value, nodes: Nodes, out: TextIO, err: TextIO) -> bool:
    """Ask if a removal would turn a flag on, and return whether there was a question. A script gets a CommandError."""
    if not _removes_keys(old, new):  # a kill switch must not wait for a review
        return False
    findings = review_of(old, new, nodes).revived_by_default
    if not findings:
        return False
    reason = revival_text(findings)
    if not (sys.stdin.isatty() and out.isatty()):
        raise CommandError(f"nothing was written: {reason}. To remove it anyway, repeat the command with --yes")
    err.write(f"onevalue: {reason}\n")
    confirm("Remove it anyway?", err)
    return True


def with_seen_removals(write: Write, before: Reading) -> Write:
    """Make a patch depend on the killed flags that it removes, which tells the node that its user means that."""
    if write.method != "PATCH" or write.if_match is not None or not _removes_keys(before.value, write.makes):
        return write
    from onevalue.flags.kills import removed_kills  # noqa: PLC0415  # slow to import

    paths = [flag.path for flag in removed_kills(before.value, write.makes)]
    return write.depending_on(paths, before) if paths else write


def revival_text(findings: list[Finding]) -> str:
    return escape_controls(first_few([finding.text for finding in findings], WARNINGS_MAX, "; "))


def _removes_keys(old: Value, new: Value) -> bool:
    return any(after is ABSENT or isinstance(before, dict) for _, before, after in differences(old, new))
