"""`onevalue history`, and the summary of what a write changed."""

import io
import json
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli.output.changes import change_lines, diff
from onevalue.document.diffs import differences
from onevalue.document.values import Value
from onevalue.store.rollout_stage import Stage, staged
from onevalue.store.state import EPOCH_SIZE
from tests.support.cli.command_in_memory import CommandTestCase, json_response
from tests.support.client.scripted_node import state_json
from tests.support.golden import check_wording


def written(generation: int, value: Value, message: str = "", author: str = "ann@web1") -> dict[str, Any]:
    credit = {name: text for name, text in (("author", author), ("message", message)) if text}
    return {**state_json(generation, value, 1.7e9), **credit, "source": "set"}


ON: dict[str, Value] = {"flags": {"checkout": True}, "percent": 10}
OFF: dict[str, Value] = {"flags": {"checkout": False}, "percent": 10}


class HistoryTests(CommandTestCase):
    def serve_history(self, *entries: dict[str, Any]) -> None:
        self.script = {"GET /v1/history": [json_response(200, {"earlier": [], "history": entries, "history_max": 9})]}

    def test_a_terminal_shows_who_changed_what_and_why(self) -> None:
        self.serve_history(written(7, OFF, "INC-412"), written(6, ON, author=""), written(5, {**OFF, "percent": 5}))
        status, out, _ = self.at_terminal("history")
        assert (status, out.splitlines()) == (
            0,
            [
                f"{written(7, OFF)['tag']}  2023-11-14T22:13:20Z  ann@web1: INC-412",
                "    .flags.checkout: true -> false",
                f"{written(6, ON)['tag']}  2023-11-14T22:13:20Z  n1",
                "    .flags.checkout: false -> true",
                "    .percent: 5 -> 10",
                f"{written(5, {**OFF, 'percent': 5})['tag']}  2023-11-14T22:13:20Z  ann@web1",
                '    {"flags": {"checkout": false}, "percent": 5}',
            ],
        )

    def test_a_rollout_step_is_described(self) -> None:
        first, second = (staged(OFF, Stage(on, ON)) for on in (("n1",), ("n1", "n2")))
        self.serve_history(*(written(9 - at, value) for at, value in enumerate((OFF, second, first, OFF))))
        lines = [line.strip() for line in self.at_terminal("history")[1].splitlines() if line.startswith("  ")]
        assert lines == [
            "rollout: taken back",
            ".flags.checkout: true -> false",
            "rollout: on 2 hosts",
            "rollout: on 1 host",
            ".flags.checkout: false -> true",
            '{"flags": {"checkout": false}, "percent": 10}',
        ]

    def test_a_copied_directory_has_its_own_generations(self) -> None:
        copied = [{**written(generation, value), "source": "copy"} for generation, value in ((3, 30), (2, 20))]
        self.serve_history(written(3, 3), written(2, 2), *copied)
        lines = [line.strip() for line in self.at_terminal("history")[1].splitlines() if line.startswith("  ")]
        assert lines == ["2 -> 3", "30 -> 2", "20 -> 30", "20"]

    def test_a_pipe_gets_a_table(self) -> None:
        self.serve_history(written(4, "x" * 200, "why"), written(3, 7))
        _, out, _ = self.run_("history")
        head, first, second = out.splitlines()
        assert head.split() == ["TAG", "WRITTEN", "BY", "CAME", "BY", "AUTHOR", "MESSAGE", "CHANGED"]
        assert "ann@web1  why      7 -> " in first
        tag = written(3, 7)["tag"]
        assert second.split() == [tag, "2023-11-14T22:13:20Z", "n1", "set", "ann@web1", "-", "7"]

    def test_the_last_entry_also_shows_its_changes(self) -> None:
        self.serve_history(written(4, 2), written(3, 1))
        _, out, _ = self.at_terminal("history", "--limit", "1")
        assert out.splitlines()[1:] == ["    1 -> 2"]
        self.serve_history(written(4, 2))
        _, out, _ = self.run_("history", "--limit", "1", "--json")
        assert json.loads(out) == {"history": [written(4, 2)], "history_max": 9}
        assert [request.path.partition("&")[0] for _, request, _ in self.asked] == ["/v1/history?limit=4"] * 2

    def test_missing_writes_are_pointed_out(self) -> None:
        self.serve_history(written(9, 1), written(6, 5), written(5, 4), written(5, 3))
        _, out, _ = self.at_terminal("history")
        lines = [line.strip() for line in out.splitlines() if line.startswith("  ")]
        assert lines == ["5 -> 1", "(or 2 earlier writes that this node has not seen)", "4 -> 5", "4", "3"]

    def test_a_new_epoch_is_not_a_gap(self) -> None:
        """A strict cluster begins a new epoch when a voter has a new disk."""
        self.serve_history(written(3 * EPOCH_SIZE + 7, 5), written(3 * EPOCH_SIZE + 6, 4), written(EPOCH_SIZE + 6, 4))
        _, out, _ = self.at_terminal("history")
        assert [line.strip() for line in out.splitlines() if line.startswith("  ")] == ["4 -> 5", "no change", "4"]

    def test_history_can_be_filtered_by_key(self) -> None:
        entries = [
            written(9, {**OFF, "percent": 7}),
            written(8, OFF, "INC-4"),
            written(7, {**ON, "x": 1}),
            written(6, ON),
        ]
        for options, messages in (([], ["INC-4"]), (["--limit", "1"], ["INC-4"])):
            self.serve_history(*entries)
            _, out, _ = self.run_("history", ".flags.checkout", "--json", *options)
            assert [each.get("message", "") for each in json.loads(out)["history"]] == messages
        self.serve_history(*entries)
        assert self.at_terminal("history", ".flags.checkout")[1].splitlines()[1] == "    .flags.checkout: true -> false"
        self.serve_history(*entries)
        status, out, err = self.run_("history", ".y")
        assert (status, out) == (1, "")
        check_wording(err)


class ChangesTests(SynchronousTestCase):
    def test_each_changed_key_has_a_line(self) -> None:
        cases: list[tuple[Value, Value, list[str]]] = [
            (1, 1, []),
            (1, True, ["1 -> true"]),
            ({"a": 1}, 5, ['{"a": 1} -> 5']),
            ({"a": 1, "b": [1]}, {"b": [2], "c.d": {}}, [".a: 1 (removed)", ".b: [1] -> [2]", '."c.d": {} (new)']),
            ({"a": None}, {"a": {"b": 1}}, ['.a: null -> {"b": 1}']),
            ({"a": "\x1b"}, {}, ['.a: "\\u001b" (removed)']),
        ]
        for old, new, lines in cases:
            assert change_lines(differences(old, new)) == lines

    def test_many_changes_are_counted(self) -> None:
        many: Value = {str(number): 0 for number in range(9)}
        assert change_lines(differences({}, many))[4:] == [".4: 0 (new)", "and 4 more"]

    def test_a_diff_has_context_lines(self) -> None:
        old: Value = {"b": 1, "a": 2, **{f"c{number}": 0 for number in range(9)}, "d": 1}
        assert diff(old, dict(reversed(old.items())), io.StringIO()) == ""
        assert diff(41, 0, io.StringIO()) == "-41\n+0\n"
        lines = diff(old, {**old, "a": 3, "d": 2}, io.StringIO()).splitlines()
        assert lines[:3] == [" {", '-  "a": 2,', '+  "a": 3,']
        assert "  ..." in lines
