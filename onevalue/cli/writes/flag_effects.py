"""Show what a write does to the users of flags. All of it goes to standard error, which scripts do not parse."""
# ruff: noqa: PLC0415  # importing the flags is slow, and a kill switch must not wait for it

from contextlib import suppress
from typing import TYPE_CHECKING, TextIO

from onevalue.cli.subcommand import printable
from onevalue.cli.writes.flag_warnings import print_findings
from onevalue.client.nodes import Nodes
from onevalue.client.responses import document_of
from onevalue.common.errors import ClientError, RemoteProtocolError
from onevalue.document.values import Value
from onevalue.flags.findings import Finding, Level
from onevalue.flags.surroundings import around_changes
from onevalue.flags.switches import only_turns_off

if TYPE_CHECKING:
    from onevalue.flags.expiries import Expiry


def review_effects(old: Value, new: Value, nodes: Nodes, err: TextIO) -> None:
    """Print the effects and the warnings of a write that is about to be confirmed."""
    print_effects(old, new, err)
    warn_about_references(old, new, nodes, err)


def print_effects(old: Value, new: Value, err: TextIO) -> None:
    if only_turns_off(old, new):
        return
    from onevalue.flags.effects import effect_lines, flag_effects

    if lines := effect_lines(flag_effects(*around_changes(old, new))):
        err.write("Effects on flags:\n")
        err.writelines(f"    {printable(line)}\n" for line in lines)


def warn_about_references(old: Value, new: Value, nodes: Nodes, err: TextIO, *, yes: bool = False) -> None:
    """Warn about the segments that a planned write replaces or takes away. `yes` turns the warnings into notes."""
    if only_turns_off(old, new):
        return
    from onevalue.flags.expiries import outlasting
    from onevalue.flags.references import may_move_references, reference_warnings

    if not may_move_references(old, new):
        return
    findings = reference_warnings(old, new, outlasting(read_expiries(nodes), old, new))
    if yes:
        findings = [finding._replace(level=Level.NOTE) for finding in findings]
    print_findings(findings, "planned", err)


def report_effects(old: Value, new: Value, nodes: Nodes, err: TextIO, *, is_interactive: bool) -> None:
    """Print the effects of a completed write that had no plan. A script gets only the side effects."""
    if not isinstance(old, dict) or only_turns_off(old, new):
        return
    from onevalue.flags.effects import effect_lines, flag_effects
    from onevalue.flags.references import may_move_references, reference_warnings

    if is_interactive:
        print_effects(old, new, err)
    else:
        lines = effect_lines([effect for effect in flag_effects(*around_changes(old, new)) if effect.is_side_effect])
        print_findings([Finding(line, Level.NOTE) for line in lines], "written", err)
    if may_move_references(old, new):
        print_findings(reference_warnings(old, new, read_expiries(nodes)), "written", err)


def read_expiries(nodes: Nodes) -> "list[Expiry]":
    from onevalue.flags.expiries import expiries_in

    with suppress(ClientError, RemoteProtocolError):  # only messages need them, and those must not fail a write
        return expiries_in(document_of(nodes.read("/v1/status")).get("temporary") or ())
    return []
