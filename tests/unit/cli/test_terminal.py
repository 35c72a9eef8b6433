"""Test what a terminal gets, and what a pipe gets in its place."""

import io

from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli.output.terminal import Style, styled, write_json
from tests.support.cli.prompts import Terminal


class TerminalTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.environ: dict[str, str] = {"TERM": "xterm"}
        self.patch(__import__("os"), "environ", self.environ)

    def test_only_a_colour_terminal_gets_colours(self) -> None:
        assert styled("down", Style.BAD, Terminal()) == "\x1b[31mdown\x1b[0m"
        assert styled("down", Style.BAD, io.StringIO()) == "down"
        for environ in ({"TERM": "dumb"}, {}, {"TERM": "xterm", "NO_COLOR": "1"}):
            self.environ.clear()
            self.environ.update(environ)
            assert styled("down", Style.BAD, Terminal()) == "down"

    def test_json_is_indented_on_a_terminal_only(self) -> None:
        for value, shown, line in [
            ({"a": [1]}, '{\n  "a": [\n    1\n  ]\n}\n', '{"a": [1]}\n'),
            (["ü"], '[\n  "ü"\n]\n', '["ü"]\n'),
            (["\x9b"], '[\n  "\\u009b"\n]\n', '["\\u009b"]\n'),
            ("v1", '"v1"\n', '"v1"\n'),
        ]:
            terminal, pipe = Terminal(), io.StringIO()
            write_json(value, terminal)
            write_json(value, pipe)
            assert (terminal.getvalue(), pipe.getvalue()) == (shown, line)
