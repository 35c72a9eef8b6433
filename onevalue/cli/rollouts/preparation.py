"""Prepare a rollout from the command line: check the cluster and compute the stages, without writing anything."""

import argparse
from collections.abc import Mapping, Sequence
from contextlib import suppress
from difflib import get_close_matches
from functools import partial
from typing import TextIO

from onevalue.cli.processes.shell_syntax import split_command
from onevalue.cli.rollouts.checks import Checks
from onevalue.cli.rollouts.fleet_judge import FleetJudge
from onevalue.cli.rollouts.hosts import members_of, query_before_rollout, reporting_hosts
from onevalue.cli.rollouts.monitoring import ProgramMonitor
from onevalue.cli.rollouts.options import RunOptions, add_check_options
from onevalue.cli.rollouts.runner import RunningRollout, say
from onevalue.cli.rollouts.writes import RolloutWrites
from onevalue.cli.status.fleet import QUICK_SETTLE_TIME_S, fleet_of
from onevalue.cli.subcommand import CommandError, UsageError
from onevalue.client.blocking.nodes import Nodes
from onevalue.client.responses import Document, Reading, document_of
from onevalue.common.errors import (
    ClientError,
    OneValueError,
)
from onevalue.common.monitoring.problems import NAMED_MAX
from onevalue.common.protocol.limits import STAGE_TIME_MIN_S
from onevalue.common.text.escaping import escape_controls
from onevalue.common.text.wording import and_more
from onevalue.document.diffs import changed_paths
from onevalue.document.paths import path_text
from onevalue.document.values import SMALL_SIZE_MAX, WHOLE_SIZE_MAX, Value, canonical
from onevalue.features.rollouts.plan import (
    RESPONSE_TIME_MAX_S,
)
from onevalue.features.rollouts.selections import (
    EmptyStageError,
    check_stages,
    stages_of,
    unmatched_stages,
    with_small_start,
)
from onevalue.programs.judge.judged_change import JudgedChange
from onevalue.store.crdt.rebasing import overlaps
from onevalue.store.rollout_stage import CANARIES_MAX, Stage, staged
from onevalue.store.state import State

STAGES_DEFAULT = "10%,50%,100%"
EVERY_DEFAULT_S = 60.0

CANARY_SIZE = 40  # bytes of room that a canary needs. Its id takes half, and the rest is left for other writes


def add_stage_options(parser: argparse._ActionsContainer, stages_default: str) -> None:
    """Add the options that `prepare` reads."""
    parser.add_argument(
        "--stages",
        action="append",
        metavar="STAGE,...",
        help="KEY=VALUE for nodes with this tag, 10%% for a tenth of the nodes and replicas, or node names;"
        f" repeatable (default: {stages_default.replace('%', '%%')})",
    )
    add_check_options(parser, "stage")


def require_no_rollout(state: State) -> None:
    """Raise CommandError if a rollout is in progress. It may be another team's, so the advice is to wait."""
    stage = state.stage
    if stage is None:
        return
    author = stage.start.author
    keys = ", ".join(path_text(difference.path) for difference in state.pending[:NAMED_MAX])
    keys += and_more(len(state.pending) - NAMED_MAX, " and {} more keys")
    raise CommandError(
        escape_controls(f"a rollout is in progress: {author or 'someone'} has given {keys} to {stage.extent} so far")
        + ". Only one runs at a time, so wait for it to end; `onevalue status` shows it"
    )


def _warn_of_unmatched(stages: Sequence[str], hosts: Mapping[str, Mapping[str, str]], err: TextIO) -> None:
    known = {*hosts, *(f"{key}={tag}" for tags in hosts.values() for key, tag in tags.items())}
    for stage in unmatched_stages(stages, hosts):
        hint = "".join(f". Did you mean {close!r}?" for close in get_close_matches(stage, known, n=1))
        err.write(f"onevalue: warning: stage {stage!r} matches no available node and will be skipped{hint}\n")


def _require_healthy_fleet(nodes: Nodes, present: Sequence[Document], risk: str) -> None:
    """Raise CommandError unless most hosts are up."""
    up = [member for member in present if member["status"] != "failed"]
    expected = fleet_of(nodes, QUICK_SETTLE_TIME_S).expected
    if present and 2 * len(up) <= expected:
        raise CommandError(
            f"{expected - len(up)} of {expected} nodes are down or unreachable. {risk}."
            " Retry when they are back; `onevalue status` says how to remove a node permanently"
        )


def tags_of_healthy_fleet(nodes: Nodes, risk: str) -> dict[str, Mapping[str, str]]:
    """Return the tags of each host. `risk` is the sentence that says why a majority is needed."""
    present = [member for member in members_of(nodes) if "http" in member["tags"] and member["status"] != "left"]
    _require_healthy_fleet(nodes, present, risk)
    return {member["name"]: member["tags"] for member in present}


def _voters(nodes: Nodes) -> list[str]:
    strict = document_of(nodes.read("/v1/status")).get("strict") or {}
    return [voter.get("name") for voter in strict.get("voters", ())]


def prepare(
    nodes: Nodes,
    before: Reading,
    new: dict[str, Value],
    options: RunOptions,
    err: TextIO,
    warnings: TextIO | None = None,
    *,
    stage_texts: Sequence[str] | None,
    force: bool,
) -> RunningRollout:
    """Return a rollout that is ready to run. Warnings about the stages go to `warnings`, or else to `err`.

    Raises:
        UsageError: the first stage has no host, or nothing would detect a failure of the new value.
        CommandError: the value is unsuitable, or at least half of the hosts are down, so this may be the minority
            side of a partition.
    """
    checks_of(options)  # refuse them before any query
    members = tags_of_healthy_fleet(nodes, "A rollout could overwrite changes made there")
    responses = query_before_rollout(nodes, members)
    voters = _voters(nodes)  # they get the change last
    hosts = {name: members.get(name, {}) for name in responses if name not in voters}
    if silent := sorted(members.keys() - responses.keys()):
        err.write(f"These nodes did not respond, so they get the value last: {' '.join(silent)}\n")

    wanted = [stage.strip() for stage in ",".join(stage_texts or [STAGES_DEFAULT]).split(",")]
    select = partial(stages_of, [*wanted, "100%"], hosts, canonical(new))  # always end with a stage for all hosts
    try:
        check_stages(wanted, {**members, **hosts})
        _warn_of_unmatched(wanted[1:], hosts, warnings or err)  # an unmatched first stage is an error
        first_hosts = select()[0].on
        room_size = _room_beside(staged(before.value, Stage(tuple(hosts), new)))
    except EmptyStageError as error:
        last = ". Voters always get the change last, so a rollout needs at least one other node" if voters else ""
        raise UsageError(f"--stages: {error}{last}") from None
    except OneValueError as error:
        raise CommandError(f"{error}. Nothing was written") from None

    writes = RolloutWrites(nodes, before, new, options.kind, force=force)
    is_paced = _is_paced(nodes, writes, first_hosts)
    if is_paced:
        options = _paced(options, err)
    judge = FleetJudge(
        change=JudgedChange(before.value, new),
        every_s=options.every_s,
        has_checks=bool(options.checks),
        ignored=options.ignored,
        voters=voters,
        is_paced=is_paced,
        canaries_max=min(CANARIES_MAX, room_size // CANARY_SIZE),
    )
    monitor = ProgramMonitor(nodes, writes, judge, hosts, partial(say, err))
    monitor.survey()
    stages = select(monitor.sizes())
    if is_paced:
        stages = with_small_start(stages, monitor.sizes())
    reporting = reporting_hosts(responses, options.ignored)
    monitor.require_witnesses(stages[0], reporting)
    return RunningRollout(
        nodes=nodes,
        hosts=hosts,
        stages=stages,
        reporting=reporting,
        writes=writes,
        monitor=monitor,
        checks=checks_of(options),  # the token's pace may have raised --every
        options=options,
        err=err,
    )


def run_options_of(options: argparse.Namespace, err: TextIO) -> RunOptions:
    return RunOptions(
        every_s=options.every or EVERY_DEFAULT_S,
        checks=[split_command("--check", command, err) for command in options.check or ()],
        check_every_s=options.check_every,
        ignored=options.ignore or (),
        message=options.message,
        as_json=options.json,
    )


def checks_of(options: RunOptions) -> Checks:
    """Return the checks of `--check`. Raise UsageError if one cannot be run."""
    if options.check_every_s is not None and not options.checks:
        raise UsageError("--check-every requires --check")
    checks = Checks(options.checks, max(options.every_s, RESPONSE_TIME_MAX_S), keeps_stdout=options.as_json)
    checks.require_commands()
    return checks


def _is_paced(nodes: Nodes, writes: RolloutWrites, first_hosts: Sequence[str]) -> bool:
    """Return whether the token may change these keys only in stages."""
    response = None
    with suppress(ClientError):  # the first write fails in the same way
        response = writes.first_write(first_hosts).dry_run(nodes)
    scopes = [tuple(names) for names in (response or {}).get("scope", {}).get("rollout", ())]
    return overlaps(scopes, changed_paths(writes.base, writes.new))


def _paced(options: RunOptions, err: TextIO) -> RunOptions:
    """Raise UsageError if the stages are too short for the token. The node would refuse only the second write."""
    if options.every_s >= STAGE_TIME_MIN_S:
        return options
    checks_s = len(options.checks) * max(options.every_s, RESPONSE_TIME_MAX_S)
    if options.every_s + checks_s < STAGE_TIME_MIN_S:
        raise UsageError("--every: this token needs at least 1m for each stage. Nothing was written")
    err.write("onevalue: this token needs at least 1m for each stage, so --every is raised to that\n")
    return options._replace(every_s=STAGE_TIME_MIN_S)


def _room_beside(whole: Value) -> int:
    """Return the bytes that are left for canaries. They must not exceed the limit of a strict cluster."""
    size = len(canonical(whole))
    return (SMALL_SIZE_MAX if size <= SMALL_SIZE_MAX else WHOLE_SIZE_MAX) - size
