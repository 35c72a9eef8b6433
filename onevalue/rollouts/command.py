"""The verb `rollout`: give a new value to some hosts first, and take it back if they do not work with it."""

import argparse
import io
import signal
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from difflib import get_close_matches
from typing import Any, TextIO

from onevalue.client.answers import Reading, document_of, reading, reading_of
from onevalue.client.command.assignments import Assignment, assignments_in, is_assignment, patch_of
from onevalue.client.command.cautions import tell_cautions, tell_missed
from onevalue.client.command.changes import changes, credit
from onevalue.client.command.fleet import ANSWERS_TIME_S, fleet_of
from onevalue.client.command.nodes import add_node_options, nodes_of
from onevalue.client.command.program import why_failed, why_missing, why_not_begun
from onevalue.client.command.running import handling, inherited
from onevalue.client.command.shell_syntax import split_command
from onevalue.client.command.slips import refuse_slips, slips_in
from onevalue.client.command.text import span, write_json
from onevalue.client.command.typed import SET, whole_value
from onevalue.client.command.verb import CommandError, Exit, UsageError, Verb, printable, seconds
from onevalue.client.command.writing import add_message_option, author
from onevalue.client.failover import proposed_state
from onevalue.client.nodes import Nodes
from onevalue.client.write_request import write_request
from onevalue.common.errors import (
    ClientError,
    ConditionFailedError,
    OneValueError,
    OutcomeOpenError,
    RemoteProtocolError,
    UnreachableError,
)
from onevalue.common.limits import WAIT_MAX_S
from onevalue.rollouts.hosts import ask, ask_often, members_of
from onevalue.rollouts.plan import (
    ANSWER_TIME_MAX_S,
    ASK_PAUSE_S,
    TAKEN_BACK,
    Ask,
    Begin,
    Cluster,
    EmptyStageError,
    Finish,
    Observe,
    Stop,
    TakeBack,
    plan,
    stages_of,
    unmatched_stages,
)
from onevalue.rollouts.writes import RolloutWrites
from onevalue.store.holding import Holding
from onevalue.store.json_parts import patched
from onevalue.store.json_values import Value, canonical, is_same
from onevalue.store.stage import Stage, staged

STAGES_DEFAULT = "10%,50%,100%"
EVERY_DEFAULT = "1m"

BACK = "onevalue rollout --back"
"""What takes a rollout back that nobody looks after any more."""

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

If a host fails, falls silent or does not report in time, the old value is back on all hosts. So it is if you press
Ctrl-C. Any other write, such as `onevalue set`, ends the rollout, too, and holds on all hosts at once."""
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
    rolling = _Rolling.prepare(nodes, before, new, options, err)
    told = io.StringIO()
    tell_cautions(rolling.new, "this is rolled out", told, before=before.value)
    missed = tell_missed(assignments, before.value, told)
    others = [each for each in assignments if each not in missed]
    told.writelines(
        f"onevalue: this is rolled out, and {each}\n" for each in slips_in(others, before.value, new_parts=False)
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
        proposed = proposed_state(whole.tag, whole.value)
        with suppress(ConditionFailedError):  # a stage or a return is being written: look again
            try:
                document_of(nodes.write(request, proposed))
            except OutcomeOpenError:
                with suppress(ClientError, RemoteProtocolError):
                    if nodes.whole().state == proposed:  # the old value is back, whoever has written it
                        return
                raise
            return
        time.sleep(ASK_PAUSE_S)
    raise CommandError(f"other writes were faster. Try again: {BACK}")


def _in_stages(advice: str) -> str:
    """Return an advice with the present command in it. The other one would write to all hosts at once."""
    return advice.replace(f"{SET} ", "onevalue rollout ")


def _new_value(texts: Sequence[str], assignments: Sequence[Assignment], old: Value, err: TextIO) -> dict[str, Value]:
    """Return the value that the arguments describe. Raise UsageError if it cannot be rolled out."""
    if assignments:
        refuse_slips(assignments, old)
        new = patched(old, patch_of(assignments, old))
    else:
        new = whole_value(texts, err)
    if not isinstance(new, dict) or not isinstance(old, dict):
        raise UsageError("only an object can be rolled out in stages. Write the value with `onevalue set`")
    if is_same(new, old):
        raise CommandError("the value is like this already")
    return new


def _warn_of_unmatched(stages: Sequence[str], hosts: Mapping[str, Mapping[str, str]], err: TextIO) -> None:
    """Name each stage that matches no host, with the closest name or tag that does."""
    known = {*hosts, *(f"{key}={tag}" for tags in hosts.values() for key, tag in tags.items())}
    for stage in unmatched_stages(stages, hosts):
        hint = "".join(f". Did you mean {close!r}?" for close in get_close_matches(stage, known, n=1))
        err.write(f"onevalue: warning: stage {stage!r} matches no available host and will be skipped{hint}\n")


class _EndedError(BaseException):
    """A signal has ended the command."""


@dataclass
class _Rolling:
    """A rollout under way.

    Attributes:
        nodes: the nodes to ask.
        old, new: both values.
        hosts: the tags of each host that knows rollouts, by its name.
        stages: the hosts of each stage.
        reporting: hosts with a program that reports whether it works with the value.
        writes: makes the writes, and knows the newest state.
        options: of the command line.
        err: gets a line for each step.
        on: the hosts of the present stage.
    """

    nodes: Nodes
    old: Value
    new: dict[str, Value]
    hosts: Mapping[str, Mapping[str, str]]
    stages: Sequence[tuple[str, ...]]
    reporting: frozenset[str]
    writes: RolloutWrites
    options: argparse.Namespace
    err: TextIO
    on: Sequence[str] = ()

    @classmethod
    def prepare(
        cls, nodes: Nodes, before: Reading, new: dict[str, Value], options: argparse.Namespace, err: TextIO
    ) -> "_Rolling":
        """Look at the cluster, and find the hosts of all stages. Write nothing.

        Raises:
            UsageError: a stage has no host, the value does not fit, or nobody could say whether a host works with it.
            CommandError: half of the hosts or more are down, so this may be the smaller part of a network that is cut.
        """
        present = [each for each in members_of(nodes) if "http" in each["tags"] and each["status"] != "left"]
        members = {each["name"]: each["tags"] for each in present}
        names, up = list(members), sum(each["status"] != "failed" for each in present)
        expected = fleet_of(nodes, ANSWERS_TIME_S).expected
        if 2 * up <= expected and present:
            raise CommandError(
                f"{expected - up} of {expected} hosts are down or cut off. A rollout could overwrite what is written"
                " there. Begin it when they are back; `onevalue status` says what to do if a host is gone for good"
            )
        answers = ask_often(nodes, names)
        strict = document_of(nodes.read("/v1/status")).get("strict") or {}
        voters = [each.get("name") for each in strict.get("voters", ())]  # they get the change last
        hosts = {name: members.get(name, {}) for name in answers if name not in voters}
        if older := sorted(set(names) - set(answers)):
            err.write(f"Without an answer, or of an older version, so they get the new value last: {' '.join(older)}\n")
        texts = [each.strip() for each in ",".join(options.stages or [STAGES_DEFAULT]).split(",")]
        _warn_of_unmatched(texts[1:], hosts, err)  # an unmatched first stage is an error
        try:
            stages = stages_of([*texts, "100%"], hosts, canonical(new))  # watch all hosts, too, whatever was named last
            staged(before.value, Stage(stages[-1], new))
        except EmptyStageError as error:
            last = ". Voters do not count, as they get the change last: another node is needed" if voters else ""
            raise UsageError(f"--stages: {error}{last}") from None
        except OneValueError as error:
            raise CommandError(f"{error}. Nothing was written") from None
        reporting = frozenset(name for name, answer in answers.items() if answer.report is not None)
        if not options.check and not reporting & set(stages[0]):
            raise UsageError(
                "nobody would notice if the new value fails: no program on the first hosts reports it (`onevalue watch"
                " --exec` does). Say how to find out: --check ./healthy.sh"
            )
        for check in options.check:
            if missing := why_missing(" ".join(check[:1])):
                raise UsageError(f"--check: {missing}")
        return cls(nodes, before.value, new, hosts, stages, reporting, RolloutWrites(nodes, before), options, err)

    def carry_out(self) -> int:
        """Go through the plan. After any error or signal, take back what was written, or may still be."""

        def end(*_: object) -> None:
            raise _EndedError

        names = ("SIGINT", "SIGTERM", "SIGHUP")  # Windows lacks the last
        signals = [getattr(signal, name) for name in names if hasattr(signal, name)]
        try:
            with handling(dict.fromkeys(signals, end)):
                return self._follow_plan()
        except ConditionFailedError as error:
            return self._overtaken(reading_of(error.document.get("current")))
        except BaseException as error:
            stopped = isinstance(error, _EndedError)
            if self.writes.made:
                with handling(dict.fromkeys(signals, lambda *_: None)):
                    status = self._take_back("stopped by hand" if stopped else f"{error or type(error)}")
                if isinstance(error, ClientError | CommandError):  # `_take_back` has said it
                    return status
            if stopped:
                return Exit.INTERRUPTED
            raise

    def _follow_plan(self) -> int:
        steps = plan(self.stages, self.hosts, self.new, self.reporting)
        outcome: Any = None
        while True:
            step = steps.send(outcome)
            outcome = None
            match step:
                case Begin(on):
                    outcome = self._begin(on)
                case Observe():
                    outcome = self._observe()
                case Ask(silent):
                    outcome = self._cluster(silent)
                case Finish():
                    return self._finish()
                case TakeBack(why):
                    raise CommandError(why)
                case Stop():
                    self._wait(ANSWER_TIME_MAX_S)  # the node that is asked may not have the newer state yet
                    return self._overtaken(self.nodes.whole())

    def _begin(self, on: tuple[str, ...]) -> str:
        """Write a stage, and return its tag."""
        stage, count = Stage(on, self.new), f"{len(on)} of {len(self.hosts)} hosts"
        body = canonical({"on": list(on), "next": self.new})
        self.on = on
        written = self._write("/v1/rollout", body, staged(self.old, stage), f"rollout: {count}")
        self._say(f"{count} read the new value: {' '.join(on)}")
        return written.tag

    def _finish(self) -> int:
        written = self._write("/v1/value", canonical(self.new), self.new, "rollout: all hosts")
        self.writes.made.clear()  # the rollout is over: not even a closed terminal takes it back now
        self._say("All hosts have the new value")
        if self.options.json:
            write_json(written.document, sys.stdout)
        return Exit.DONE

    def _write(self, path: str, body: bytes, makes: Value, message: str) -> Reading:
        why = f"{message}: {self.options.message}" if self.options.message else message
        return self.writes.write(path, body, makes, why, force=self.options.force)

    def _observe(self) -> str | None:
        """Wait until it is time for the next stage, and run the checks. Return what is wrong."""
        self._wait(self.options.every)
        return next(filter(None, map(self._run_check, self.options.check)), None)

    def _run_check(self, check: Sequence[str]) -> str | None:
        name, time_max_s = check[0], max(self.options.every, ANSWER_TIME_MAX_S)
        try:
            ended = subprocess.run(  # noqa: S603  # the user names the program
                check,
                env={**inherited(), "ONEVALUE_HOSTS": " ".join(self.on)},
                timeout=time_max_s,
                check=False,
            )
        except subprocess.TimeoutExpired:
            return f"{name} has not ended within {span(time_max_s)}"
        except OSError as error:
            return why_not_begun(name, error)
        return why_failed(name, ended.returncode)

    def _wait(self, seconds: float) -> None:
        """Wait. Raise ConditionFailedError as soon as somebody else writes."""
        until = time.monotonic() + seconds
        while (left_s := until - time.monotonic()) > 0:
            wait_s = min(left_s, WAIT_MAX_S)
            try:
                answer = self.nodes.read(f"/v1/value?wait={wait_s:.3f}", wait_s, self.writes.known.tag)
            except UnreachableError:  # the plan finds out who is silent
                time.sleep(min(left_s, ASK_PAUSE_S))
                continue
            if answer.status != 304:
                self.writes.hear(reading(answer))
                time.sleep(min(left_s, ASK_PAUSE_S))  # this node has not heard of the last state yet

    def _cluster(self, silent: Sequence[str]) -> Cluster:
        """Ask all members, and say for whom the rollout waits."""
        if silent:
            names = " ".join(silent)
            self._say(f"Waiting, and writing nothing, until these hosts answer or have left: {names}", once=True)
        time.sleep(ASK_PAUSE_S)
        answers: Mapping[str, Holding] = {}
        left: list[str] = []
        with suppress(UnreachableError):
            answers = ask(self.nodes)
            present = {each["name"] for each in members_of(self.nodes) if each["status"] != "left"}
            left = [name for name in self.hosts if name not in present]
        return Cluster(time.monotonic(), answers, left)

    _said = ""

    def _say(self, text: str, *, once: bool = False) -> None:
        if not once or text != self._said:
            self.err.write(f"{text}\n")
            self.err.flush()
        self._said = text

    def _take_back(self, why: str) -> int:
        """Take the change back, and say so. If that fails, say what to do. Return the exit status."""
        with suppress(OSError):  # the terminal may be closed
            self._say("Taking the change back")  # takes long while a disk hangs
        try:
            self.writes.restore(self.old, printable(f"{TAKEN_BACK}{why}"))
        except ConditionFailedError as error:
            return self._overtaken(reading_of(error.document.get("current")))
        except (ClientError, RemoteProtocolError) as error:
            raise CommandError(
                f"{why}. The old value may not be back on all hosts: {error}\n"
                f"Look with `onevalue status`. `{BACK}` ends a rollout, and `onevalue undo` any other write"
            ) from None
        with suppress(OSError):  # the terminal may be closed
            self._say(f"The old value is back on all hosts: {why}")
        return Exit.ERROR

    def _overtaken(self, current: Reading) -> int:
        """Say who has written instead. Return the exit status."""
        if current.state.message.startswith(TAKEN_BACK) and is_same(current.value, self.old):
            self._say(f"The old value is back on all hosts: {current.state.message.removeprefix(TAKEN_BACK)}")
            return Exit.ERROR
        self._say(f"The rollout has ended, as somebody else has written: {credit(current.state)}")
        for each in changes(self.old, current.value):
            self._say(f"    {each}")
        return Exit.CONDITION


ROLLOUT = Verb(add_rollout_options, rollout)
