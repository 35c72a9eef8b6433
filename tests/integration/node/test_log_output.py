"""A log whose reader has stopped."""

import os
import select
import sys

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from onevalue.node.log_output import BACKLOG_SIZE_MAX, LogOutput

LINES = [f"{number} {'x' * 5000}\n" for number in range(200)]
LAST_WORDS = "last words\n"


class BlockedOutputTests(SynchronousTestCase):
    def setUp(self):
        self.reader, writer = os.pipe()
        self.output = LogOutput(writer, "ascii")
        self.addCleanup(os.close, self.reader)
        self.addCleanup(os.close, writer)
        self.addCleanup(self.output.finish)

    def read(self, timeout_s):
        text = ""
        while not text.endswith(LAST_WORDS):
            assert select.select([self.reader], [], [], timeout_s)[0], "the last line is missing"
            text += os.read(self.reader, 1 << 20).decode()
        return text

    def test_a_line_is_written_at_once_if_there_is_room(self):
        self.output.write(f"\u20ac {LAST_WORDS}")
        assert self.read(0) == f"\\u20ac {LAST_WORDS}"

    def test_a_reader_that_resumes_gets_whole_lines_and_the_count_of_the_others(self):
        self.output.writelines([*LINES, LAST_WORDS])
        text = self.read(20)
        *lines, _ = text.splitlines(keepends=True)
        [notice] = set(lines) - set(LINES)
        lines.remove(notice)
        assert len(lines) + int(notice.split()[-1]) == len(LINES)
        assert len(text) < 2 * BACKLOG_SIZE_MAX

    def test_the_last_words_wait_in_the_pipe_after_an_exit(self):
        if sys.platform != "linux":
            raise SkipTest("only Linux can enlarge a pipe")
        self.output.writelines([*LINES, LAST_WORDS])
        self.output.finish()
        assert self.read(0).endswith(LINES[-1] + LAST_WORDS)

    def test_a_failing_output_raises_nothing(self):
        with open(os.devnull, "rb") as unwritable:  # noqa: PTH123  # a string
            output = LogOutput(unwritable.fileno(), "ascii")
            assert output.write(LAST_WORDS) == len(LAST_WORDS)
            output.finish()
