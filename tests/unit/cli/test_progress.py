"""The progress line appears after two silent seconds, and never disturbs other output."""

import io
import os
import sys
from contextlib import redirect_stderr, redirect_stdout

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli.inputs.prompts import ask
from onevalue.cli.output.progress import (
    ERASE_LINE,
    ProgressLine,
    SharedStream,
    activity,
    showing_progress,
    without_progress,
)
from tests.support.cli.command_in_memory import Terminal


class ProgressTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.terminal = Terminal()
        self.line = ProgressLine(self.terminal, self.clock.seconds)
        self.err = SharedStream(self.terminal, self.line)
        self.patch(os, "environ", {"TERM": "xterm", "COLUMNS": "80"})

    def output_after(self, seconds):
        self.clock.advance(seconds)
        self.line.draw()
        return self.terminal.getvalue()

    def test_it_names_the_activity_after_two_seconds(self):
        with redirect_stderr(self.err), activity("reading a.yaml"):
            assert self.output_after(1.5) == ""
            assert self.output_after(1) == f"{ERASE_LINE}onevalue: reading a.yaml (2 s)"

    def test_output_erases_it(self):
        self.output_after(3)
        self.err.writelines(["done\n"])
        assert self.output_after(1).endswith(f"(3 s){ERASE_LINE}done\n")

    def test_it_does_not_overwrite_an_unfinished_line(self):
        self.err.write("Write? ")
        assert self.output_after(3) == "Write? "

    def test_it_resumes_after_a_prompt(self):
        self.patch(sys, "stdin", io.StringIO("y\n"))
        with redirect_stderr(self.err):
            ask("Write?", self.err)
        assert self.output_after(3).endswith("working (3 s)")

    def test_it_leaves_the_terminal_to_another_program(self):
        with redirect_stderr(self.err), without_progress(), activity("waiting"):
            assert self.output_after(3) == ""

    def test_it_needs_both_streams_to_be_terminals(self):
        pipe = io.StringIO()
        for out, err in ((pipe, self.terminal), (self.terminal, pipe), (self.terminal, self.terminal)):
            with redirect_stdout(out), redirect_stderr(err), showing_progress():
                assert isinstance(sys.stderr, SharedStream) == (out is err)
                assert sys.stdout.isatty() == out.isatty()
