"""The `once` subcommand: run a command on exactly one host of the fleet.

`client/task_attempt.py` makes the decisions, and `task_runner.py` performs the I/O.
"""

import argparse
import math
import secrets
import time
from fnmatch import fnmatchcase
from typing import TextIO

from onevalue.cli.connection_options import add_node_options, nodes_of
from onevalue.cli.once.task_runner import ROUTE, TaskRunner, why_refused
from onevalue.cli.output.terminal import json_for
from onevalue.cli.processes.exec_errors import why_missing
from onevalue.cli.subcommand import CommandError, Exit, Subcommand, UsageError, age, cell, table, utc, within
from onevalue.client.blocking.nodes import Nodes
from onevalue.client.responses import Document, document_of
from onevalue.client.task_attempt import BUSY, FAILED, SILENCE_MAX_S, TaskAttempt
from onevalue.common.errors import ClientError
from onevalue.common.protocol.voters import TASK_KEEP_MAX_S
from onevalue.common.text.durations import span

WRAPPERS = (
    *("sh", "bash", "dash", "zsh", "python", "python3", "node", "ruby", "perl", "php", "java"),
    *("env", "exec", "nohup", "nice", "ionice", "time", "timeout", "flock", "setsid", "runuser", "sudo", "doas"),
)
"""Task names that draw a warning: they are more likely the first word of the command."""


def add_once_options(parser: argparse.ArgumentParser) -> None:
    forms = ("[options] NAME COMMAND...", "--list", "--forget NAME", "--forget PATTERN --older-than TIME")
    parser.usage = "\n       ".join(f"%(prog)s {form}" for form in forms)
    parser.description = f"""\
Run COMMAND on exactly one host of the fleet. All hosts may call this concurrently: one runs COMMAND, and the others
wait for it to finish. All of them exit with its status.

  onevalue once migrate-v7 ./migrate.sh && ./start.sh
  onevalue once --again migrate-v7 ./migrate.sh     retry after it has failed or its host has died
  onevalue once --list                              who ran what, when, and how it ended
  onevalue once --keep 7d backup-$(date +%F) ./backup.sh
                                                    from cron: a name per run, forgotten after a week
  onevalue once --forget 'backup-*' --older-than 30d

A completed task never runs again: a later call with the same NAME runs nothing. The nodes need --task-voters.

Status {FAILED}: the task's outcome is unknown. Status {BUSY}: another host is running it (--no-wait).
Status 126 or 127: COMMAND could not start here, so another host may run it, unless COMMAND itself
returned that status. Status 128 + N: signal N has ended COMMAND."""
    parser.add_argument("task", nargs="?", metavar="NAME", help="name of the task, such as migrate-v7")
    parser.add_argument("command", nargs=argparse.REMAINDER, metavar="COMMAND", help="what to run, with its arguments")
    parser.add_argument(
        "--no-wait", action="store_true", help=f"if another host is running it, exit with status {BUSY}"
    )
    parser.add_argument("--again", action="store_true", help="run it again if it has failed, or its host has died")
    parser.add_argument("--list", action="store_true", help="list all tasks, newest first")
    parser.add_argument("--forget", metavar="NAME", help="remove a task from the list, so that it can run again")
    parser.add_argument(
        "--keep",
        type=within(age, 1, TASK_KEEP_MAX_S),
        metavar="TIME",
        help="forget the task this long after it ends, such as 7d; it may then run again (default: never)",
    )
    parser.add_argument(
        "--older-than",
        type=age,
        metavar="TIME",
        help="with --forget: forget all tasks that match a pattern, such as 'backup-*', and ended this long ago",
    )
    add_node_options(parser)


def once(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    """Run a command unless another host has already started it. With --list or --forget, manage the task list."""
    if sum(map(bool, (options.list, options.forget, options.task))) != 1:
        raise UsageError("once: expected a NAME and a COMMAND, or --list, or --forget NAME")
    if options.older_than is not None and not options.forget:
        raise UsageError("once: --older-than needs a pattern: onevalue once --forget 'backup-*' --older-than 30d")
    if options.keep is not None and not options.task:
        raise UsageError("once: --keep applies to a new task: onevalue once --keep 7d NAME COMMAND")
    nodes = nodes_of(options, writes=not options.list)
    if options.list:
        response = _list(nodes)
        out.write(json_for(response, out) if options.json else _table(response))
        return Exit.DONE
    if options.older_than is not None:
        return _forget_old(nodes, options.forget, options.older_than, out)
    if options.forget and "*" in options.forget:
        raise UsageError(f"once: a pattern needs an age: onevalue once --forget '{options.forget}' --older-than 30d")
    attempt = TaskAttempt(
        options.forget or options.task,
        secrets.token_hex(6),
        time.monotonic,
        secrets.SystemRandom(),
        again=options.again,
        waits=not options.no_wait,
        keep_s=None if options.keep is None else math.ceil(options.keep),
        date=utc,
    )
    if options.forget:
        return TaskRunner(nodes, [], err).drive(attempt.forget())
    return TaskRunner(nodes, _command(options.task, options.command, err), err).run(attempt)


def _command(name: str, words: list[str], err: TextIO) -> list[str]:
    """Return the command to run. Raise UsageError if there is none, or if the task name seems to be missing."""
    command = words[1:] if words[:1] == ["--"] else words
    name_first = f"The name comes first: onevalue once NAME {name} ..."
    if not command:
        raise UsageError(f"once: the command is missing: onevalue once {name} COMMAND")
    if name in WRAPPERS and command[0].startswith("-"):
        raise UsageError(f"once: {name!r} would be the name of the task, not part of the command. {name_first}")
    if command[0].startswith("-"):
        raise UsageError(f"once: options must come before the name: onevalue once {command[0]} {name} COMMAND")
    if name in WRAPPERS:
        err.write(f"onevalue: warning: {name!r} is the name of the task, not part of the command. {name_first}\n")
    if (missing := why_missing(command[0])) is not None:
        raise UsageError(f"once: {missing}. Nothing was run")
    return command


def _list(nodes: Nodes) -> Document:
    try:
        return document_of(nodes.read(ROUTE))
    except ClientError as error:
        raise CommandError(why_refused(error)) from None


def _forget_old(nodes: Nodes, pattern: str, age_s: float, out: TextIO) -> int:
    """Forget the matching tasks that ended at least `age_s` ago, and print their names."""
    now = time.time()
    for task in _list(nodes)["tasks"]:
        least_s = age_s if task["status"] is not None else max(age_s, 2 * SILENCE_MAX_S)  # it may still be running
        if fnmatchcase(task["name"], pattern) and now - task["heard"] >= least_s:
            document_of(nodes.ask(ROUTE, {"do": "forget", "name": task["name"], "over": task["run"]}))
            out.write(f"{cell(task['name'])}\n")
    return Exit.DONE


def _table(response: Document) -> str:
    rows = []
    for task in response["tasks"]:
        status = task["status"]
        took = task["heard"] - task["began"]
        silent_s = time.time() - task["heard"]
        ended = f"status {status} after {span(took)}" if status else f"done after {span(took)}"
        running = f"not ended, last heartbeat {span(max(0.0, silent_s))} ago"
        kept = f", kept for {span(task['keep'])}" if task.get("keep") else ""
        outcome = f"{running if status is None else ended}{kept}"
        rows.append((cell(task["name"]), cell(task["host"]), utc(task["began"]), outcome))
    if not rows:
        return "no host has run a task\n"
    return table(("TASK", "HOST", "BEGAN", "ENDED"), rows)


ONCE = Subcommand(add_once_options, once)
