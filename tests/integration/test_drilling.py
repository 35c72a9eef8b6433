"""The checker of the failure drills and its readers and writers detect violations. tests/e2e runs the drills."""

import json
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stderr
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from io import StringIO
from pathlib import Path
from threading import Thread
from unittest import mock

import pytest
from twisted.trial.unittest import SynchronousTestCase

from tests.drills import program
from tests.drills.catalogue import Drill
from tests.drills.exercise import Exercise
from tests.drills.invariants import Evidence, Restart, faults
from tests.drills.reader import Reader
from tests.drills.records import Reads, Written
from tests.drills.report import Report
from tests.drills.writer import Writes
from tests.lab.errors import LabError
from tests.lab.nodes import NodeProcess
from tests.support.waiting import until
from tools.loopback import refusing_port

WITHIN_S = 60.0


def written(generation: int, value: int, node: str = "n1") -> Written:
    return Written(generation, value, f"{generation}-{value}", node)


KEPT = Evidence(
    acknowledged=[written(1, 10), written(2, 20), written(2, 21, "n2")],
    histories={"n1": frozenset({"1-10", "2-20", "2-21"}), "n2": frozenset({"2-21"})},
    final={"n1": written(2, 21), "n2": written(2, 21, "n2")},
    restarts=[Restart("n1", held=(2, 21), acknowledged=(2, 20))],
    reads={"n1": Reads(succeeded=5), "n2": Reads(succeeded=5)},
)


class InvariantTests(SynchronousTestCase):
    def test_a_correct_run_has_no_violations(self) -> None:
        assert faults(KEPT) == []

    def test_nodes_must_agree(self) -> None:
        [fault] = faults(replace(KEPT, final={"n1": written(2, 21), "n2": written(3, 5)}))
        assert "same state" in fault

    def test_an_acknowledged_write_must_be_on_the_nodes_disk(self) -> None:
        """Copies on other nodes are not enough, unless the disk was lost."""
        histories = {**KEPT.histories, "n1": frozenset({"1-10", "2-21"})}
        [fault] = faults(replace(KEPT, histories=histories))
        assert "n1 acknowledged 2-20" in fault
        assert faults(replace(KEPT, histories={"n2": histories["n2"]})) == []

    def test_the_final_state_may_not_be_below_an_acknowledged_one(self) -> None:
        final = {"n1": written(2, 20), "n2": written(2, 20)}
        found = faults(replace(KEPT, final=final))
        assert len(found) == 2
        assert all("below it" in fault for fault in found)

    def test_a_restarted_node_must_keep_its_acknowledged_writes(self) -> None:
        [fault] = faults(replace(KEPT, restarts=[Restart("n1", held=(2, 19), acknowledged=(2, 20))]))
        assert "n1 came back" in fault

    def test_reads_must_succeed_and_be_monotonic(self) -> None:
        broken = Reads(succeeded=5, failures=["no answer"] * 9, steps_back=["went back"])
        found = faults(replace(KEPT, reads={"n1": broken, "n2": Reads()}))
        assert found[0] == "n1: went back"
        assert found[-2:] == ["n1: and 7 more of that kind", "n2 answered no read at all"]


class Scripted(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    generation: int | None = 1

    def do_GET(self) -> None:
        if self.generation is None:
            self.send_error(500)
            return
        state = json.dumps({"value": 5, "generation": self.generation})
        body = (state if self.path == "/v1/value" else "5").encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        """Nothing is printed."""


class ReaderTests(SynchronousTestCase):
    @contextmanager
    def reading(self) -> Iterator[Reader]:
        server = ThreadingHTTPServer(("127.0.0.1", 0), Scripted)
        serving = Thread(target=server.serve_forever)
        serving.start()
        Scripted.generation = 1
        reader = Reader(NodeProcess("n1", "127.0.0.1", Path(), http_port=server.server_port))
        reader.start()
        try:
            yield reader
        finally:
            reader.end()
            server.shutdown()
            serving.join()
            server.server_close()

    def shows(self, reader: Reader, generation: int | None) -> None:
        Scripted.generation = generation
        before = reader.tried
        until(lambda: reader.tried > before + 1, WITHIN_S, "it reads on")

    def test_a_non_monotonic_read_is_detected(self) -> None:
        with self.reading() as reader:
            for generation in (2, 1, 3):
                self.shows(reader, generation)
        assert len(reader.reads.steps_back) == 1
        assert "from value 5 at generation 2 to 5 at 1" in reader.reads.steps_back[0]

    def test_a_failed_read_is_detected(self) -> None:
        with self.reading() as reader:
            reader.expect_downtime()
            self.shows(reader, None)
            assert reader.reads.failures == []
            reader.expect_responses()
            self.shows(reader, None)
        assert reader.reads.failures

    def test_a_restarted_node_may_serve_an_older_state(self) -> None:
        with self.reading() as reader:
            self.shows(reader, 7)
            reader.expect_downtime()
            self.shows(reader, None)
            assert reader.forget() == (7, 5)
            self.shows(reader, 6)
        assert reader.reads.steps_back == []


class WritesTests(SynchronousTestCase):
    def test_a_write_without_a_response_is_not_acknowledged(self) -> None:
        writes = Writes()
        assert not writes.write(NodeProcess("n1", "127.0.0.1", Path(), http_port=refusing_port()), 5)
        assert (writes.acknowledged, writes.refused, writes.indeterminate) == ([], {}, 1)


class ProgramTests(SynchronousTestCase):
    def run_drill(self, *drills: Drill) -> tuple[int, str]:
        with mock.patch.object(program, "DRILLS", drills), mock.patch("sys.stdout", StringIO()) as output:
            return program.main([drill.name for drill in drills]), output.getvalue()

    def test_a_failed_drill_exits_with_1(self) -> None:
        def broken(exercise: Exercise) -> None:
            exercise.report.require([], "there is nothing")

        status, output = self.run_drill(Drill("broken", "nothing", broken))
        assert status == 1
        assert "FAULT  there is nothing" in output
        assert "broken: DOES NOT HOLD" in output

    def test_an_aborted_drill_fails(self) -> None:
        def stuck(exercise: Exercise) -> None:
            until(lambda: exercise.nodes, 0.0, "there are nodes")

        status, output = self.run_drill(Drill("stuck", "nothing", stuck))
        assert status == 1
        assert "not within 0 s: there are nodes" in output

    def test_a_drill_with_missing_requirements_is_skipped(self) -> None:
        absent = Drill("absent", "nothing", lambda _: None, lambda: "it needs the moon")
        status, output = self.run_drill(absent)
        assert status == 1
        assert "absent: skipped: it needs the moon" in output
        status, output = self.run_drill(Drill("easy", "nothing", lambda _: None), absent)
        assert status == 0
        assert "absent: skipped: it needs the moon" in output

    def test_an_unknown_name_is_a_usage_error(self) -> None:
        with redirect_stderr(StringIO()) as violation, pytest.raises(SystemExit) as ended:
            program.main(["flood"])
        assert ended.value.code == 2
        assert "no such drill: flood" in violation.getvalue()


class WaitingTests(SynchronousTestCase):
    def test_a_timeout_names_what_was_awaited(self) -> None:
        def fails() -> bool:
            raise OSError("refused")

        with pytest.raises(LabError, match=r"not within 0 s: peace .*refused"):
            until(fails, 0.0, "peace")

    def test_an_excerpt_is_bounded_and_hides_paths(self) -> None:
        lines: list[str] = []
        report = Report(lines.append, Path("/somewhere"))
        report.seen("n1, log", "/somewhere/n1/journal.sqlite: " + "full " * 200)
        assert lines[0].startswith("  see    n1, log: n1/journal.sqlite: full")
        assert len(lines[0]) < 500
        assert lines[0].endswith("...")
