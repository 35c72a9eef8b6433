"""Run the examples of one documentation page: `python -m tests.support.manual.runner docs/operations/security.md`.

blocks.py defines how each block is run. Blocks run in the current directory. A page may change the network and
mounts and leave processes behind, so run this program in its own namespaces.
"""

import os
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace

from tests.support.manual.blocks import Block, PageError, blocks_of, setup
from tests.support.manual.teams import OtherTeams
from tests.support.manual.transcripts import Exchange, exchanges_of, first_missing
from tests.support.manual.writes import writes

SKIPPED = "skipped: "
"""The beginning of a line that says why a block was not run."""

PATIENCE_S = float(os.environ.get("PAGE_PATIENCE_S", "120"))  # lower it while you write a page
COMPILE_TIME_MAX_S = 400.0  # with an empty cache, Go compiles its standard library too
POLL_S = 0.1
POLL_MAX_S = 1.0
PRINTED_MAX = 1 << 20
"""Bytes of a background block's output that are searched."""

BASH = ("bash", "-eu", "-o", "pipefail", "-c")
HOSTS = ("n1", "n2", "n3")
ON_A_HOST = 'hostname "$0"; mkdir -p "$0"; cd "$0"; exec "$@"'


class Running:
    """A background block, in its own session so that all its processes can be killed."""

    def __init__(self, code: str, prefix: Sequence[str] = (), *, language: str = "") -> None:
        self.code = code
        self._output = tempfile.TemporaryFile()  # noqa: SIM115  # it is open while this runs
        self._process = subprocess.Popen(
            [*prefix, *_command(code, language)],
            stdout=self._output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )

    def prints(self, text: str) -> None:
        """Wait until the output matches `text`. Raise PageError if the block ends before."""

        def printed() -> bool:
            status = self._process.poll()
            if status is not None:
                raise PageError(f"it ended with {status}, and should go on")
            return re.search(text, self._printed(), re.MULTILINE) is not None

        _wait(printed, lambda: f"it has not printed {text!r}")

    def interrupt(self) -> None:
        os.killpg(self._process.pid, signal.SIGINT)
        if self._process.wait(PATIENCE_S) not in {0, -signal.SIGINT}:  # Twisted ends by the signal itself
            raise PageError(f"it ended with {self._process.returncode} when it was interrupted")

    def end(self) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
        sys.stderr.write(f"--- ran in the background:\n{self.code}{self._printed()}")
        self._output.close()

    def _printed(self) -> str:
        return os.pread(self._output.fileno(), PRINTED_MAX, 0).decode()


class Reader:
    """Runs the blocks of a page in order."""

    def __init__(self) -> None:
        self._running: list[Running] = []
        self._teams = OtherTeams()

    def follow(self, blocks: Sequence[Block]) -> None:
        """Run all blocks. Raise PageError if one does not behave as documented."""
        for block in blocks:
            sys.stderr.write(f"--- {block.how} {block.what}\n{block.code}")
            if block.how.startswith("run"):
                self._do_beside_other_teams(block)
            else:
                self._do(block)

    def stop(self) -> None:
        self._teams.forget()
        while self._running:
            self._running.pop().end()

    def _do_beside_other_teams(self, block: Block) -> None:
        if block.replaces_value:
            self._teams.remove()
            self._do(block)
            return
        if self._running:
            self._teams.write()
        if writes(block.code) and not self._teams.are_present:
            raise PageError("it writes, but no node at 127.0.0.1:8080 could be given the keys of other teams")
        self._do(block)
        self._teams.check()

    def _do(self, block: Block) -> None:
        """Run a block according to its mark, unless its interpreter is missing."""
        if block.how == "afresh:":
            self.stop()
            self.follow(setup(block.what))
        if block.how == "without:":
            from tests.lab.every_option import variables  # noqa: PLC0415  # slow to import, and rarely needed

            for name in block.what.split():
                os.environ.pop(variables()[name], None)
        missing = _missing_program(block.language)
        if missing and block.how.startswith("run"):
            sys.stderr.write(f"{SKIPPED}no `{missing}` on this machine\n")
        elif block.how == "run: fails" or (block.how == "run" and block.language == "console"):
            _run_transcript(block)
        else:
            self._do_as_marked(block)

    def _do_as_marked(self, block: Block) -> None:
        match block.how:
            case "run":
                _run(block)
            case "run: with":
                _run(block, options=block.what)
            case "run: exports":
                with _exports_kept(block.code) as code:
                    _run(replace(block, code=code))
            case "run: until":
                _repeat(block)
            case "run: up to":
                self._start(block.what, Running(block.code, language=block.language))
                self._running.pop().end()
            case "run: background":
                self._start(block.what, Running(block.code, language=block.language))
            case "run: hosts":
                self._start(block.what, *(_on_host(name, block.code) for name in HOSTS))
            case "run: stops":
                self._named(block.what).interrupt()
                _run(block)
            case "dry run:":
                _run(block, environ={**os.environ, "MAKEFLAGS": "n"})

    def _start(self, text: str, *started: Running) -> None:
        self._running += started
        for each in started:
            each.prints(text)  # returns immediately for an empty string

    def _named(self, name: str) -> Running:
        """Return the background block with this `--name` that was started last."""
        for running in reversed(self._running):
            if f"--name {name} " in running.code:
                return running
        raise PageError(f"nobody called {name} runs")


def _on_host(name: str, code: str) -> Running:
    """Start the code on a host of tests/data/pages/setups/three-hosts.txt, in a directory named after the host."""
    enter = ("nsenter", f"--net=/run/netns/{name}", "unshare", "--uts", "sh", "-c", ON_A_HOST, name)
    return Running(code, enter)


def _run(block: Block, *, options: str = "", environ: dict[str, str] | None = None) -> None:
    done = _ended(f"{block.code.rstrip()} {options}".rstrip(), block.language, environ)
    if done.returncode != 0:
        raise PageError(f"it ended with {done.returncode}")
    if block.says is not None and done.stdout.splitlines()[-1:] != [block.says]:
        raise PageError(f"it says {done.stdout!r}, not {block.says!r}")


@contextmanager
def _exports_kept(code: str) -> Iterator[str]:
    """Yield the code to run instead. Afterwards, this process has the variables that the code exported."""
    with tempfile.NamedTemporaryFile("r") as exported:
        yield f"{code}\nenv -0 > {exported.name}\n"
        for variable in exported.read().split("\0")[:-1]:
            name, _, text = variable.partition("=")
            os.environ[name] = text


def _run_transcript(block: Block) -> None:
    *first, last = exchanges_of(block.code)
    for exchange in first:
        _run_exchange(exchange, block.varying_words, fails=False)
    _run_exchange(last, block.varying_words, fails=block.how == "run: fails")


def _run_exchange(exchange: Exchange, varying_words: Sequence[str], *, fails: bool) -> None:
    problem = ""

    def is_as_shown() -> bool:
        nonlocal problem
        with _exports_kept(exchange.command) as code:
            done = _ended(code, "console")
        if missing := first_missing(exchange.shown, done.stdout, varying_words):
            problem = f"`{exchange.command}` has not printed: {missing}"
        elif bool(done.returncode) != fails:
            problem = f"`{exchange.command}` ended with {done.returncode}"
        else:
            return True
        return False

    if exchange.shown and not writes(exchange.command):
        _wait(is_as_shown, lambda: problem)
    elif not is_as_shown():
        raise PageError(problem)


def _repeat(block: Block) -> None:
    output = ""

    def output_matches() -> bool:
        nonlocal output
        done = _ended(block.code, block.language)
        output = done.stdout + done.stderr  # as at a terminal
        return re.search(block.what, output, re.DOTALL) is not None

    _wait(output_matches, lambda: f"it says {output!r}, and not {block.what!r}")


def _ended(code: str, language: str, environ: dict[str, str] | None = None) -> subprocess.CompletedProcess[str]:
    timeout_s = COMPILE_TIME_MAX_S if code.startswith("go build") else PATIENCE_S
    done = subprocess.run(
        _command(code, language), env=environ, capture_output=True, text=True, timeout=timeout_s, check=False
    )
    sys.stderr.write(done.stdout + done.stderr)
    return done


def _command(code: str, language: str) -> list[str]:
    match language:
        case "" | "sh":
            return [*BASH, code]
        case "console":
            at_a_terminal = f"stty cols 120; {shlex.join([*BASH, code])} </dev/null"
            return ["script", "--quiet", "--return", "--command", at_a_terminal, "/dev/null"]
        case "python":
            return [sys.executable, "-u", "-c", code]  # lines are printed at once, as on a terminal
        case "js":
            return ["node", "--input-type=module", "-e", code]
        case "go":
            return [_compiled_go(code)]
        case "php":
            return ["php", "-r", code.removeprefix("<?php\n")]
    raise PageError(f"nobody knows how to run {language}")


def _compiled_go(code: str) -> str:
    """Return the path of the program. Compiling comes first, so that it does not use up a later block's patience."""
    with tempfile.NamedTemporaryFile("w", suffix="-block.go", dir=".", delete=False) as file:
        file.write(code)
    program = file.name.removesuffix(".go")
    if subprocess.run(["go", "build", "-o", program, file.name], timeout=COMPILE_TIME_MAX_S, check=False).returncode:
        raise PageError("it does not compile")
    return program


def _missing_program(language: str) -> str | None:
    program = {"js": "node", "go": "go", "php": "php"}.get(language)
    return program if program and shutil.which(program) is None else None


def _wait(done: Callable[[], bool], problem: Callable[[], str]) -> None:
    begun = time.monotonic()
    while not done():
        waited_s = time.monotonic() - begun
        if waited_s > PATIENCE_S:
            raise PageError(f"after {PATIENCE_S:g} s {problem()}")
        time.sleep(min(max(POLL_S, waited_s / 3), POLL_MAX_S))  # a check may start a program


def main() -> int:
    reader = Reader()
    # Whatever runs in the background of a shell ignores it, and all that it starts, too; a terminal does not.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        reader.follow(blocks_of(sys.argv[1]))
    except (PageError, subprocess.TimeoutExpired) as error:
        sys.stderr.write(f"{error}\n")
        return 1
    finally:
        reader.stop()
    return 0


if __name__ == "__main__":
    sys.exit(main())
