"""The verb `watch`: print each change of the value, or run a program for each.

`states` yields the states that the nodes send. With `--exec` it runs in a thread of its own and puts each state into
`Latest`, where a newer state replaces one that waits. The main thread takes the states out, and `Runner` runs the
program.
"""

import argparse
import queue
import secrets
import signal
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import TextIO

from onevalue.cli.changes import changes_by, entry
from onevalue.cli.exec_errors import why_missing
from onevalue.cli.heartbeat import Heartbeat
from onevalue.cli.nodes import add_node_options, nodes_of
from onevalue.cli.own_writes import tell_own_writes
from onevalue.cli.program_runner import (
    ENVIRONMENT_VALUE_MAX,
    STOP_TIME_MAX_S,
    EndedError,
    Program,
    environment,
    handling,
    inherited,
    stop_signals,
)
from onevalue.cli.subcommand import Exit, Subcommand, UsageError, cell, json_text, path_in, seconds, utc
from onevalue.cli.terminal import indented
from onevalue.client.event_stream import StateFollower
from onevalue.client.nodes import Nodes
from onevalue.client.responses import Reading
from onevalue.client.subscription import AFTER_FILES, EVENTS, Disconnected, Received, hear
from onevalue.common.errors import UnreachableError
from onevalue.common.types import Rng
from onevalue.store.heartbeats import STUCK_AFTER_S, Progress
from onevalue.store.state import State

REPORT_PAUSE_S = 1.0
"""Pause before a report is sent again that the node has not taken."""


def add_watch_options(parser: argparse.ArgumentParser) -> None:
    """Add the description and the options of `watch`."""
    parser.usage = "%(prog)s [options] [--exec PROGRAM [ARGUMENT...]]"
    parser.description = f"""\
Print the value now, and a line for each change, until you stop the command with Ctrl-C or SIGTERM.

  onevalue watch                         who wrote, when and why, and what has changed
  onevalue watch | cat                   in a pipe: generation, time, host and value
  onevalue watch --json                  all that is known of each state, for programs
  onevalue watch --exec ./apply.sh -v    run ./apply.sh -v now, and after each change
  onevalue watch --own-writes told --exec ./post.sh
                                         the same line on all hosts runs ./post.sh once for each write

The program gets the value as JSON on standard input, and in ONEVALUE_VALUE if it has at most
{ENVIRONMENT_VALUE_MAX // 1024} KiB. ONEVALUE_AUTHOR and ONEVALUE_MESSAGE say who wrote it and why. ONEVALUE_GENERATION,
ONEVALUE_TAG, ONEVALUE_ORIGIN and ONEVALUE_TIME describe the state. One run ends before the next begins, and the next
run gets the latest value. A write of the same value starts no run, unless the last run has failed or you say
--all-writes. The node learns how each run has ended. If the new value of a rollout fails here, the node takes the
rollout back.

With --own-writes, the program runs for each write that a client made at this node, in order, and the other hosts are
silent. It also gets the parts that changed: in ONEVALUE_CHANGES for people, and as JSON on standard input.

If the node stops, the command goes on with the next node, or tries again. It never shows an older state after a newer
one."""
    parser.add_argument(
        "--exec",
        nargs=argparse.REMAINDER,
        dest="command",
        metavar="PROGRAM",
        help="run this program instead of printing. It must be the last option: all words after it belong to the "
        "program. For shell syntax write --exec sh -c '...'",
    )
    parser.add_argument(
        "--all-writes",
        action="store_true",
        help="with --exec: a write that leaves the value as it was starts a run, too",
    )
    parser.add_argument(
        "--own-writes",
        type=path_in,
        metavar="FILE",
        help="with --exec: run the program once for each write that a client made at this node, from the next one on. "
        "FILE keeps which was the last, so that a restart leaves none out",
    )
    parser.add_argument(
        "--stuck-after",
        type=seconds,
        metavar="TIME",
        help="with --exec: `onevalue status` reports a run that takes longer, or runs that fail for longer (default: "
        f"{STUCK_AFTER_S:g}s, or twice the longest successful run)",
    )
    add_node_options(parser)


def watch(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    """Print each change, or run a program for each, until SIGTERM or SIGINT."""
    nodes = nodes_of(options)

    def tell(sentence: str) -> None:
        with suppress(OSError):  # the terminal is gone
            err.write(f"onevalue: {sentence}\n")
            err.flush()

    if options.command is None:
        if options.own_writes is not None:
            raise UsageError("--own-writes needs a program that tells them: --exec PROGRAM")
        _print(nodes, out, tell, as_json=options.json)
    else:
        if not hasattr(signal, "SIGALRM"):
            raise UsageError("--exec needs Linux or macOS")
        if missing := why_missing(" ".join(options.command[:1])):
            raise UsageError(f"--exec: {missing}")
        progress = Progress(time.monotonic, options.stuck_after)
        heartbeat = Heartbeat(nodes, options.command[0], progress)
        if options.own_writes is not None:
            program = Program(options.command, inherited(), progress)
            tell_own_writes(
                nodes, program, options.own_writes, tell, heartbeat.connected, all_writes=options.all_writes
            )
        else:
            reports = Reports(nodes)
            runner = Runner(
                options.command, tell, inherited(), reports.ended, all_writes=options.all_writes, progress=progress
            )

            def connected(url: str) -> None:
                reports.connected(url)
                heartbeat.connected(url)

            _act(nodes, runner, connected, tell)
        heartbeat.sign_off()
    return Exit.DONE


def _print(nodes: Nodes, out: TextIO, tell: Callable[[str], None], *, as_json: bool) -> None:
    """Print each state until a signal comes."""

    def end(*_: object) -> None:
        raise EndedError

    before: State | None = None
    with suppress(EndedError), handling({signal.SIGTERM: end, signal.SIGINT: end}):
        for reading in states(nodes, secrets.SystemRandom(), time.sleep, tell):
            if as_json:
                out.write(json_text(reading.document) + "\n")
            else:
                out.write(paragraph(reading, before) if out.isatty() else line(reading))
            out.flush()
            before = reading.state


def line(reading: Reading) -> str:
    """Return a state on one line. The value comes last, because it may have spaces."""
    state = reading.state
    return f"{state.generation}  {utc(state.time)}  {cell(state.origin) or '-'}  {json_text(state.value)}\n"


def paragraph(reading: Reading, before: State | None) -> str:
    """Return a state for a terminal, with its value or, if a state was shown before, with what has changed."""
    shown = indented(reading.value).splitlines() if before is None else changes_by(reading.state, before)
    return entry(reading, shown)


def _act(nodes: Nodes, runner: "Runner", connected: Callable[[str], object], tell: Callable[[str], None]) -> None:
    """Run the program for each new value until a signal comes. Then end the present run, after a while with SIGKILL."""
    latest = Latest()

    def hear() -> None:
        try:
            for reading in states(nodes, secrets.SystemRandom(), time.sleep, tell, connected, AFTER_FILES):
                latest.put(nodes.place.read(reading))
        except BaseException as error:  # noqa: BLE001  # `latest.take` raises it in the main thread
            latest.end(error)

    def end(*_: object) -> None:
        latest.end()
        runner.stop()
        signal.alarm(STOP_TIME_MAX_S)

    def kill(*_: object) -> None:
        runner.kill()

    with handling({**dict.fromkeys(stop_signals(), end), signal.SIGALRM: kill}):
        threading.Thread(target=hear, daemon=True).start()
        while (reading := latest.take()) is not None:
            runner.receive(reading)
        signal.alarm(0)


def states(
    nodes: Nodes,
    rng: Rng,
    sleep: Callable[[float], None],
    tell: Callable[[str], None],
    connected: Callable[[str], object] = lambda _: None,
    path: str = EVENTS,
) -> Iterator[Reading]:
    """Yield the current state, and then each newer one. When a node falls silent, go on with the next.

    Args:
        nodes: the nodes to listen to.
        rng: spreads the pauses between attempts.
        sleep: waits for some seconds.
        tell: gets a sentence when no node sends anything any more, one when a node does again, and one when the cluster
            seems to have been reset.
        connected: called with the URL of a node that is heard for the first time, or again.
        path: see `hear`.

    Raises:
        ClientError: every node refuses.
    """
    following, doubt = StateFollower(), _Doubt(tell)
    behind: Reading | None = None
    refusals = 0
    lost = heard = False
    for event in hear(nodes, following, rng, sleep, path):
        match event:
            case Received():
                refusals = 0
                if lost or not heard:
                    connected(event.url)
                if lost:
                    lost = False
                    tell(f"{event.url} is heard{' again' if heard else ''}")
                heard = True
                yield from event.readings
                if behind is not None:
                    doubt.judge(following)
                behind = following.behind
            case Disconnected():
                refusals, behind = refusals + 1 if event.refusal else 0, None
                if event.refusal and refusals == len(nodes.urls):
                    raise event.refusal
                if not lost:
                    lost = True
                    how = "is not heard any more" if heard else "cannot be heard"
                    tell(f"{event.url} {how}, trying again and again: {event.reason}")


class _Doubt:
    """Says once that the cluster seems to have been reset to a lower generation."""

    def __init__(self, tell: Callable[[str], None]) -> None:
        self._tell = tell
        self._told = False

    def judge(self, following: StateFollower) -> None:
        """Judge a node that was behind, when it has sent more. If it only lagged, it has caught up by then."""
        if following.behind is None or following.reading is None or self._told:
            return
        self._told = True
        held, shown = following.behind.generation, following.reading.generation
        self._tell(
            f"the node holds generation {held}, below {shown} that was shown: was the cluster reset? start watch anew"
        )


class Latest:
    """Hands the latest state from one thread to another. Signal handlers may call `end`."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._waiting: Reading | None = None
        self._bell: queue.SimpleQueue[BaseException | None] = queue.SimpleQueue()
        self._ended = False

    def put(self, reading: Reading) -> None:
        """Let the state wait, in place of any that waits already."""
        with self._lock:
            rings = self._waiting is None
            self._waiting = reading
        if rings:  # one ring for one waiting state, however many states come during a run
            self._bell.put(None)

    def end(self, error: BaseException | None = None) -> None:
        """Have `take` return None from now on, or raise the error."""
        self._ended = True  # without the lock: a signal may interrupt the thread that holds it
        self._bell.put(error)

    def take(self) -> Reading | None:
        """Wait for a state, and return it; None at the end."""
        error = self._bell.get()
        if error is not None:
            raise error
        if self._ended:
            return None
        with self._lock:
            reading, self._waiting = self._waiting, None
        return reading


class Reports:
    """Tells the node of this host how each run has ended. That is the node that was heard first.

    A node that was started again has forgotten the last report. So it is repeated when that node is heard again. The
    reports have a thread of their own, so that a node which does not answer holds up no run.
    """

    def __init__(self, nodes: Nodes) -> None:
        self._nodes = nodes
        self._home = ""
        self._last: Mapping[str, object] | None = None
        self._news = threading.Event()
        threading.Thread(target=self._send, daemon=True).start()

    def connected(self, url: str) -> None:
        """Repeat the last report if this is the node of this host."""
        self._home = self._home or url
        if url == self._home:
            self._news.set()

    def ended(self, reading: Reading, why: str | None) -> None:
        """Report a run with this state. `why` says why it failed; None if it did not."""
        self._last = {"etag": reading.state.value_tag, "ok": why is None, "reason": why}
        self._news.set()

    def _send(self) -> None:
        while self._news.wait():
            self._news.clear()
            if self._last is not None:
                try:
                    replace(self._nodes, urls=[self._home]).ask("/v1/applied", self._last)
                except UnreachableError:
                    time.sleep(REPORT_PAUSE_S)
                    self._news.set()


class Runner:
    """Runs a program for one state after the other.

    Args:
        command: the program and its arguments.
        tell: gets a sentence for each run that failed.
        environ: environment of the program. The variables of the state are added.
        report: gets the state of each run, and why it failed or None. It hears nothing of runs that `stop` has ended.
        all_writes: run the program for a state with the same value, too.
        progress: records each run.
    """

    def __init__(
        self,
        command: Sequence[str],
        tell: Callable[[str], None],
        environ: Mapping[str, str],
        report: Callable[[Reading, str | None], object] = lambda _reading, _why: None,
        *,
        all_writes: bool = False,
        progress: Progress | None = None,
    ) -> None:
        self._program = Program(command, environ, progress)
        self.stop, self.kill = self._program.stop, self._program.kill
        self._tell = tell
        self._report = report
        self._all_writes = all_writes
        self._done: State | None = None  # the state of the last run; None if that has failed

    def receive(self, reading: Reading) -> None:
        """Run the program if the value is not that of the last run, or the last run has failed, or all writes count."""
        if self._all_writes or self._done is None or self._done.text != reading.state.text:
            why = self.run(reading)
            self._done = reading.state if why is None else None
            if why is not None:
                self._tell(f"{why}, with {reading.tag}")
            if not self._program.told_to_end:
                self._report(reading, why)

    def run(self, reading: Reading) -> str | None:
        """Run the program with this state, and wait for its end. Return why it failed; None if it has not."""
        text = json_text(reading.value)
        return self._program.run(text, environment(reading, text))


WATCH = Subcommand(add_watch_options, watch)
