"""The verb `rollout`: give a new value to some hosts first, and take it back if they do not work with it."""

import argparse
import io
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import TextIO

from onevalue.cli.assignment_checks import mistakes_in, reject_mistakes
from onevalue.cli.assignments import Assignment, assignments_in, is_assignment, patch_of
from onevalue.cli.changes import credit
from onevalue.cli.flag_warnings import tell_cautions, tell_missed
from onevalue.cli.nodes import add_node_options, nodes_of
from onevalue.cli.shell_syntax import split_command
from onevalue.cli.subcommand import CommandError, Exit, Subcommand, UsageError, seconds
from onevalue.cli.value_arguments import SET, whole_value
from onevalue.cli.writing import add_message_option, author
from onevalue.client.failover import proposed_state
from onevalue.client.nodes import Nodes
from onevalue.client.responses import document_of
from onevalue.client.write_request import write_request
from onevalue.common.errors import (
    ClientError,
    ConditionFailedError,
    OutcomeOpenError,
    RemoteProtocolError,
)
from onevalue.common.types import Generation
from onevalue.document.paths import patched
from onevalue.document.values import Value, is_same
from onevalue.features.rollouts.plan import (
    ASK_PAUSE_S,
)
from onevalue.features.rollouts.rolling import BACK, STAGES_DEFAULT, RunningRollout
from onevalue.features.rollouts.writes_by_id import rollback_request
from onevalue.store.crdt.rebasing import is_promoted
from onevalue.store.state import State

EVERY_DEFAULT = "1m"

BACK_ATTEMPTS_MAX = 5
"""How often the change is taken back anew because other nodes write too."""


def add_rollout_options(parser: argparse.ArgumentParser) -> None:
    """Add the description and the options of `rollout`."""
    parser.usage = "%(prog)s VALUE | .PATH=VALUE... [options]"
    parser.description = """\
Give a new value to some hosts first. After a while, ask them whether they work with it, and go on with more hosts, or
take the change back.

  onevalue rollout .release='"v1.3"' --stages canary=yes,10%,100% --every 2m --check ./healthy.sh
  onevalue rollout --back            take back a rollout that nobody looks after any more

The first stage here has the hosts whose nodes run with `--tag canary=yes`, the second has a tenth of all hosts, and the
third has all. Programs that run by `onevalue watch --exec` report whether they work with the new value. --check is a
command of yours: it ends with status 0 if all is well, and finds the names of the hosts in ONEVALUE_HOSTS.

If a host fails, stops responding or does not report in time, or if you press Ctrl-C, the change is rolled back. Writes
to other keys reach all hosts at once and leave the rollout running. A write to one of its own keys ends it."""
    parser.add_argument("value", nargs="*", default=(), metavar="VALUE", help="an object, or parts as .PATH=VALUE")
    parser.add_argument(
        "--stages",
        action="append",
        metavar="STAGE,...",
        help=f"KEY=VALUE for hosts with this tag, 10%% for a tenth, or names of hosts; repeatable (default: "
        f"{STAGES_DEFAULT.replace('%', '%%')})",
    )
    parser.add_argument(
        "--every",
        type=seconds,
        default=seconds(EVERY_DEFAULT),
        metavar="TIME",
        help=f"time from one stage to the next: 30s, 2m, 1h (default: {EVERY_DEFAULT})",
    )
    parser.add_argument(
        "--check",
        action="append",
        metavar="COMMAND",
        help="run this command before each next stage; repeatable. For shell syntax write --check 'sh -c \"...\"'",
    )
    parser.add_argument("--force", action="store_true", help="begin even if the schema of the node refuses the value")
    parser.add_argument("--back", action="store_true", help="take the present rollout back, and end")
    add_message_option(parser)
    add_node_options(parser)


def rollout(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    """Roll a value out in stages, or take a rollout back."""
    if options.back == bool(options.value):
        raise UsageError("a rollout needs a new value, and --back needs none")
    options.check = [split_command("--check", each, err) for each in options.check or ()]
    nodes = nodes_of(options, writes=True)
    if options.back:
        take_back(nodes, options.message)
        out.write("All hosts have the old value again\n")
        return Exit.DONE
    before = nodes.whole()
    if before.state.stage is not None:
        raise CommandError(f"a rollout is under way: {credit(before.state)}. Wait for its end, or: {BACK}")
    before = before.without_rollout()  # a node of an older version may have left the rest of one
    try:
        assignments = assignments_in(options.value, err) if any(map(is_assignment, options.value)) else []
        new = _new_value(options.value, assignments, before.value, err)
    except (UsageError, CommandError) as error:
        raise type(error)(_in_stages(str(error))) from None
    rolling = RunningRollout.prepare(nodes, before, new, options, err)
    told = io.StringIO()
    tell_cautions(rolling.new, "this is rolled out", told, before=before.value)
    missed = tell_missed(assignments, before.value, told)
    others = [each for each in assignments if each not in missed]
    told.writelines(
        f"onevalue: this is rolled out, and {each}\n" for each in mistakes_in(others, before.value, new_parts=False)
    )
    err.write(_in_stages(told.getvalue()))
    return rolling.carry_out()


def take_back(nodes: Nodes, message: str | None) -> None:
    """End any rollout, so that programs on all hosts read the old value again.

    Raises:
        CommandError: there is no rollout, or other writes were faster each time.
        ClientError: the old value may not be back.
    """
    for _ in range(BACK_ATTEMPTS_MAX):
        whole = nodes.whole()
        if whole.state.stage is None:
            raise CommandError("no rollout is under way")
        request = write_request("DELETE /v1/rollout", b"", if_match=whole.tag, author=author(), message=message)
        if whole.state.stage.id:
            request = rollback_request(whole.state.stage.id, message)
        proposed = proposed_state(whole.tag, whole.value)
        with suppress(ConditionFailedError):  # a stage or a return is being written: look again
            try:
                document_of(nodes.write(request, proposed))
            except OutcomeOpenError:
                with suppress(ClientError, RemoteProtocolError):
                    if _is_rolled_back(whole.state, nodes.whole().state):  # no matter by whom
                        return
                raise
            return
        time.sleep(ASK_PAUSE_S)
    raise CommandError(f"other writes were faster. Try again: {BACK}")


def _is_rolled_back(before: State, after: State) -> bool:
    if before.stage is None or not before.stage.id:
        return after == State(Generation(before.generation + 1), before.value)
    return before < after and after.stage is None and not is_promoted(before.stage, before.value, after.value)


def _in_stages(advice: str) -> str:
    """Return an advice with the present command in it. The other one would write to all hosts at once."""
    return advice.replace(f"{SET} ", "onevalue rollout ")


def _new_value(texts: Sequence[str], assignments: Sequence[Assignment], old: Value, err: TextIO) -> dict[str, Value]:
    """Return the value that the arguments describe. Raise UsageError if it cannot be rolled out."""
    if assignments:
        reject_mistakes(assignments, old)
        new = patched(old, patch_of(assignments, old))
    else:
        new = whole_value(texts, err)
    if not isinstance(new, dict) or not isinstance(old, dict):
        raise UsageError("only an object can be rolled out in stages. Write the value with `onevalue set`")
    if is_same(new, old):
        raise CommandError("the value is like this already")
    return new


ROLLOUT = Subcommand(add_rollout_options, rollout)
