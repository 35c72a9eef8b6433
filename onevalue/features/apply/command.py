"""The `apply` subcommand: write what has changed in a file, and keep what people have changed in the cluster."""

import argparse
import shlex
import sys
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, TextIO

from onevalue.cli.conflicts import check_overwritten
from onevalue.cli.flag_warnings import warn_about_flags
from onevalue.cli.nodes import add_node_options, nodes_of
from onevalue.cli.prompts import ask
from onevalue.cli.shell_syntax import split_command
from onevalue.cli.subcommand import CommandError, Exit, Subcommand, UsageError, key_path, printable
from onevalue.cli.terminal import write_json
from onevalue.cli.writing import ATTEMPTS_MAX, Write, add_message_option
from onevalue.client.nodes import Nodes
from onevalue.client.responses import Reading
from onevalue.common.errors import ConditionFailedError, RefusedError
from onevalue.document.paths import ABSENT, Path, path_text
from onevalue.document.values import Value, is_same
from onevalue.features.apply.arguments import FILE_HELP, add_at_option, read_file, require_subtree
from onevalue.features.apply.cluster import Live, last_writes, read_live, require_contact
from onevalue.features.apply.delivery import deliver
from onevalue.features.apply.plan import Action, Policy, Step, merge_patch_of, plan, result_of
from onevalue.features.apply.report import Report
from onevalue.features.apply.validation import schema_refusal
from onevalue.features.rollouts.runner import BACK, RunningRollout, add_stage_options
from onevalue.store.crdt.rebasing import overlaps
from onevalue.store.crdt.registers import is_within


def add_apply_options(parser: argparse.ArgumentParser) -> None:
    """Add the description and the options of `apply`."""
    parser.usage = "%(prog)s FILE [--base FILE] [options]"
    parser.description = """\
Write the keys that differ between the last applied file (--base) and FILE, in one write. Keys that were changed by
hand, such as a kill switch, are kept. If the file changes such a key too, nothing is written, and the exit status is 3.

  onevalue apply prod.yaml --base applied.yaml -m "PR 412"
  onevalue apply prod.yaml --base applied.yaml --dry-run              only print the plan
  onevalue apply prod.yaml --base applied.yaml --overwrite .checkout  the file wins for this key
  onevalue apply prod.yaml --base applied.yaml --stages 10%,100% --check ./healthy.sh

  + added    ~ changed    - removed    = kept although the file differs    ! conflict

Without --base, a terminal shows the plan and asks. Elsewhere, new keys are added and every other difference is a
conflict."""
    parser.add_argument("file", metavar="FILE", help=FILE_HELP)
    parser.add_argument("--base", metavar="FILE", help="the file as it was at the last successful apply")
    add_at_option(parser)
    parser.add_argument(
        "--overwrite",
        action="append",
        type=key_path,
        metavar="PATH",
        help="write the file's value of this key or subtree even if it was changed by hand; repeatable",
    )
    parser.add_argument("--prune", action="store_true", help="remove the keys that were removed from the file")
    parser.add_argument("--dry-run", action="store_true", help="print and validate the plan, and write nothing")
    parser.add_argument("--force", action="store_true", help="write even if the node's schema rejects the value")
    add_message_option(parser)
    add_stage_options(parser.add_argument_group("options for a rollout"), "all hosts at once")
    add_node_options(parser)


def apply(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    """Plan the changes, and write them unless there is a conflict."""
    if (options.check or options.every) and not options.stages:
        raise UsageError("--check and --every require --stages")
    options.check = [split_command("--check", each, err) for each in options.check or ()]
    file = read_file(options.file, options.at, err)
    base = ABSENT if options.base is None else read_file(options.base, (), err)
    nodes = nodes_of(options, writes=not options.dry_run)
    host_count = require_contact(nodes, queries=not options.dry_run)
    asks = base is ABSENT and sys.stdin.isatty() and out.isatty() and not options.json and options.file != "-"
    return _Apply(nodes, host_count, file, base, options, asks, out, err).run()


@dataclass(frozen=True)
class _Apply:
    """One run of the command. `asks` means that the user confirms the plan, which then overwrites every difference."""

    nodes: Nodes
    host_count: int
    file: Value
    base: Any
    options: argparse.Namespace
    asks: bool
    out: TextIO
    err: TextIO

    def run(self) -> int:
        report = self._show(*self._plan())
        for path in self.options.overwrite or ():
            if not any(is_within(step.path, [path]) for step in report.steps):
                self.err.write(f"onevalue: --overwrite {printable(path_text(path))} matches no key of the plan\n")
        for _ in range(ATTEMPTS_MAX):
            if conflicts := [step.path for step in report.steps if step.action is Action.CONFLICT]:
                return self._finish(report, Exit.CONDITION, self._conflict_advice(conflicts, report.live))
            if not any(step.writes for step in report.steps):
                return self._finish(report, Exit.DONE, "Nothing to write")
            if self.asks and not self.options.dry_run and ask(f"Write {_count(report.steps)}? [y/N]", self.err) != "y":
                raise CommandError("nothing was written")
            if (status := self._write_while_valid(report)) is not None:
                return status
            self.err.write("onevalue: someone has changed keys of this plan. The new plan is:\n")
            report = self._show(*self._plan())
        raise _contended()

    def _plan(self) -> tuple[list[Step], Live]:
        live, options = read_live(self.nodes), self.options
        value = live.value_for(self.file)
        require_subtree(options.at, value, self.file)
        policy = Policy(
            at=options.at,
            prune=options.prune,
            overwrite=[()] if self.asks or live.is_blank else options.overwrite or (),
            held=[*live.overrides, *live.rolling_out],
        )
        return plan(value, self.file, self.base, policy), live

    def _show(self, steps: Sequence[Step], live: Live) -> Report:
        """Print a plan, with the last writer of each key that was changed by hand."""
        by_hand = [step.path for step in steps if not (step.writes and is_same(step.base, step.live))]
        report = Report(steps, live, last_writes(self.nodes, by_hand))
        if not self.options.json:
            report.print(self.out)
            self.out.flush()
        return report

    def _dry_run(self, report: Report, write: Write) -> int:
        try:
            response, refusal = write.dry_run(self.nodes), None
        except RefusedError as error:
            response, refusal = None, str(error)
        if response is None and refusal is None:
            self.err.write("onevalue: the node is older than 0.4.0, so it could not check the whole plan\n")
            if report.live.has_schema and not write.force:
                refusal = schema_refusal(self.nodes, report.steps, write.makes)
        if refusal:
            return self._finish(report, Exit.ERROR, f"the node would refuse this plan: {refusal}")
        warn_about_flags(write.makes, "planned", self.err, response, report.live.value_for(self.file))
        return self._finish(report, Exit.DONE, f"Would write {_count(report.steps)}")

    def _write_while_valid(self, report: Report) -> int | None:
        """Write a plan, again and again if others write other keys. Return None if their writes change the plan."""
        for _ in range(ATTEMPTS_MAX):
            steps, live = self._plan()  # as late as possible, since any write in between fails the condition
            if _effect(steps, live) != _effect(report.steps, report.live):
                return None
            with suppress(ConditionFailedError):
                return self._roll_out(report, live) if self.options.stages else self._write(report, live)
        raise _contended()

    def _write(self, report: Report, live: Live) -> int:
        before, options = live.reading, self.options
        if before.state.stage is not None and not before.state.stage.id:
            raise CommandError(f"a rollout is in progress, and any write would end it. Wait for it, or run: {BACK}")
        new = result_of(live.value_for(self.file), report.steps)
        # Only a PATCH also writes the keys whose values stay the same. Nodes of the first release have only PUT.
        patch = merge_patch_of(before.value, report.steps) if _held(report.steps, live) else None
        if patch is None:
            _require_visible(report.steps, "together with a null")
        method, sent = ("PUT", new) if patch is None else ("PATCH", patch)
        write = Write(sent, new, method, before.tag, message=options.message, force=options.force)
        if options.dry_run:
            return self._dry_run(report, write)
        written, where = deliver(write, self.nodes, self.host_count)
        if notice := check_overwritten(written, before, self.nodes):
            self.err.write(f"onevalue: {notice}\n")
        warn_about_flags(written.value, "written", self.err, written.document, before.value)
        return self._finish(report, Exit.DONE, f"Wrote {_count(report.steps)}{where}", written)

    def _roll_out(self, report: Report, live: Live) -> int:
        before = live.reading.without_rollout()  # an older node may have left remnants of one
        if live.reading.state.stage is not None:
            raise CommandError(f"another rollout is in progress. Wait for it, or run: {BACK}")
        new = result_of(before.value, report.steps)
        if not isinstance(new, dict) or not isinstance(before.value, dict):
            raise CommandError("only an object can be rolled out in stages. Apply the file without --stages")
        _require_visible(report.steps, "in a rollout")
        try:
            running = RunningRollout.prepare(self.nodes, before, new, self.options, self.err)
        except RefusedError as error:
            if not self.options.dry_run or error.status not in {401, 403}:
                raise
            return self._write(report, live)  # a reader may not query the hosts, but may validate the value
        if self.options.dry_run:
            return self._dry_run(report, running.first_write)
        warn_about_flags(new, "rolling out", self.err, before=before.value)
        status = running.run()
        return self._finish(
            report, status, f"Wrote {_count(report.steps)}" if running.promoted else "", running.promoted
        )

    def _finish(self, report: Report, status: int, summary: str, written: Reading | None = None) -> int:
        if self.options.json:
            write_json({**report.to_json(), "written": written and written.tag}, self.out)
        elif status == Exit.DONE:
            self.out.write(f"{summary}\n")
        if status != Exit.DONE and summary:
            self.err.write(f"onevalue: {summary}\n")
        return status

    def _conflict_advice(self, conflicts: Sequence[Path], live: Live) -> str:
        overwrite = " ".join(f"--overwrite {shlex.quote(printable(path_text(path)))}" for path in conflicts)
        why = "the file and the cluster have both changed the keys marked !"
        if all(overlaps(live.overrides, [path]) for path in conflicts):
            why = "the keys marked ! have temporary overrides"
        elif self.base is ABSENT:
            why = "without --base, every key that differs is a conflict"
        return f"nothing was written: {why}. To write the file's values anyway, add {overwrite}"


def _effect(steps: Sequence[Step], live: Live) -> object:
    """Return what the user has accepted with a plan: the writes, and the overrides and rollouts that they end."""
    acting = [step for step in steps if step.action is not Action.KEEP]
    return [(step.action, step.path, repr(step.live)) for step in acting], _held(steps, live)


def _held(steps: Sequence[Step], live: Live) -> list[Path]:
    """Return the keys whose override or rollout the steps end."""
    written = [step.path for step in steps if step.writes]
    return sorted(path for path in (*live.overrides, *live.rolling_out) if overlaps([path], written))


def _require_visible(steps: Sequence[Step], how: str) -> None:
    """Raise CommandError for a step that only makes an override permanent. Only a merge patch can do that."""
    for step in steps:
        if step.writes and is_same(step.live, step.file):
            name = printable(path_text(step.path))
            raise CommandError(
                f"the override of {name} cannot be made permanent {how}. Nothing was written. Set the key without"
                " --for, then apply again"
            )


def _contended() -> ConditionFailedError:
    return ConditionFailedError("nothing was written, because other writes kept intervening. Try again", 412, {})


def _count(steps: Sequence[Step]) -> str:
    count = sum(step.writes for step in steps)
    return f"{count} key{'s' * (count != 1)}"


APPLY = Subcommand(add_apply_options, apply)
