"""The file of the records survives crashes, damage and wrong clocks."""

import random
import shutil
import tempfile
import threading
from pathlib import Path

from twisted.internet import reactor
from twisted.internet.task import deferLater
from twisted.trial.unittest import TestCase

from onevalue.features.usage import saving
from onevalue.features.usage.messages import parse_report
from onevalue.features.usage.saving import DOWNTIME_MAX_S, SAVE_INTERVAL_S, Saving
from onevalue.features.usage.table import Table

FIXTURES = Path(__file__).parents[3] / "data" / "usage"
WALL_TIME_S = 1_700_000_000
YEAR_S = 365 * 86400


class Run:
    """One run of a node, whose monotonic clock starts at 0."""

    def __init__(self, test, path, wall_time=WALL_TIME_S):
        self.now_s = 0
        self.table = Table(set)
        self.saving = Saving(reactor, lambda: self.now_s, lambda: wall_time + self.now_s, path, self.table)
        self.saving.start()
        test.addCleanup(self.saving._thread.stop)

    def report(self, program):
        report = parse_report({"program": program, "checks": [{"names": ["größe", "a\nb\u2028"]}]}, self.now_s)
        self.table.add(report.application, report.record, self.now_s)

    async def tick(self, seconds=1):
        self.now_s += seconds
        self.saving.tick()
        await self.until_saved()

    async def until_saved(self):
        while self.saving._thread.is_busy:
            await deferLater(reactor, 0.001)

    def ages_s(self):
        return {name: self.now_s - record.last_s for (name, _), record in self.table.records.items()}


class SavingTests(TestCase):
    def setUp(self):
        self.path = Path(self.enterContext(tempfile.TemporaryDirectory())) / "usage.jsonl"

    async def crashed_run(self):
        run = Run(self, self.path)
        for program in ("api", "web", "cron"):
            run.report(program)
            await run.tick(100)
        return run

    async def test_a_new_fact_is_saved_at_the_next_tick(self):
        before = await self.crashed_run()
        after = Run(self, self.path, WALL_TIME_S + 350)
        assert after.ages_s() == {"api": 350, "web": 250, "cron": 150}
        assert after.table.records["api", None].checks.keys() == before.table.records["api", None].checks.keys()
        assert after.table.recorded_s(0) == 300

    def test_the_file_of_each_release_opens(self):
        """A node of that release saved it, after two programs had checked a flag. Never regenerate them."""
        fixtures = [*FIXTURES.glob("*.jsonl")]
        assert fixtures
        for fixture in fixtures:
            shutil.copyfile(fixture, self.path)
            records = Run(self, self.path).table.records
            assert records.keys() == {("shop.py", None), ("web", "shop")}
            assert records["web", "shop"].checks.keys() == {"shop.checkout"}

    async def test_a_repeated_report_is_saved_later_or_at_the_stop(self):
        run = await self.crashed_run()
        saved = self.path.read_bytes()
        run.report("api")
        await run.tick()
        assert self.path.read_bytes() == saved
        await run.tick(int(SAVE_INTERVAL_S))
        assert self.path.read_bytes() != saved
        run.report("web")
        await run.saving.stop()
        assert Run(self, self.path, WALL_TIME_S + run.now_s).ages_s()["web"] == 0

    async def test_a_stop_that_times_out_does_not_wait_for_the_disk(self):
        recovered = threading.Event()
        written = []
        self.patch(saving, "replace_file", lambda *_: written.append(recovered.wait(10)))
        run = Run(self, self.path)
        run.report("api")
        run.saving.stop().addErrback(lambda _: None).cancel()  # as the node does at its deadline
        recovered.set()
        await run.until_saved()
        assert written == [True]  # False if the stop blocked until the write gave up

    async def test_a_wrong_clock_neither_erases_nor_pins_a_fact(self):
        await self.crashed_run()
        assert Run(self, self.path, WALL_TIME_S + 10 * YEAR_S).ages_s()["api"] == 300 + DOWNTIME_MAX_S
        assert Run(self, self.path, WALL_TIME_S - 10 * YEAR_S).ages_s()["api"] == 300

    async def test_a_node_without_records_writes_no_file(self):
        run = Run(self, self.path)
        await run.tick(1000)
        await run.saving.stop()
        assert not self.path.exists()

    async def test_the_intact_records_of_a_damaged_file_count_but_not_its_period(self):
        await self.crashed_run()
        header, first, _, last = self.path.read_bytes().splitlines(keepends=True)
        for middle in (b"", b"\x00\xff\n", b"[]\n"):
            self.path.write_bytes(header + first + middle + last)
            run = Run(self, self.path)
            assert list(run.ages_s()) == ["api", "cron"]
            assert run.table.recorded_s(0) == 0

    async def test_no_damage_stops_a_node(self):
        await self.crashed_run()
        good = self.path.read_bytes()
        rng = random.Random(1)
        pieces = (b"", b"null", b"-", b"9" * 5000, b"[" * 5000, b"\\ud800", b"1e999", b"\xff", b"\n", b"true")
        loaded_counts = set()
        for _ in range(400):
            start = rng.randrange(len(good))
            self.path.write_bytes(good[:start] + rng.choice(pieces) + good[start + rng.choice((0, 1, 3, 1000)) :])
            run = Run(self, self.path)
            run.table.expire(0, has_document=True)
            loaded_counts.add(len(run.table.records))
        assert loaded_counts == {0, 1, 2, 3}

    async def test_a_file_that_cannot_be_read_or_written_loses_nothing_in_memory(self):
        self.path.mkdir()
        assert list((await self.crashed_run()).ages_s()) == ["api", "web", "cron"]
