"""Which host may run a task."""

import contextlib
from dataclasses import replace

import pytest
from twisted.trial.unittest import SynchronousTestCase

from onevalue.document.values import VALUE_SIZE_MAX, canonical
from onevalue.features.tasks.register import (
    PRUNE_DELAY_S,
    TASKS_MAX,
    UNENDED_KEEP_MIN_S,
    Document,
    RefusedTaskError,
    Run,
    TaskRequest,
    decide,
)

ONE, OTHER = "0" * 12, "1" * 12
BEGIN = TaskRequest("begin", "migrate", ONE)


def played(*requests: TaskRequest, host: str = "web-1") -> Document:
    document: Document = {}
    for now, request in enumerate(requests, 100):
        document = decide(document, request, host, now)
    return document


def last(document: Document) -> Run:
    run = Run.of(document, "migrate")
    assert run is not None
    return run


class RegisterTests(SynchronousTestCase):
    def test_the_first_claimant_runs_the_task(self) -> None:
        document = played(BEGIN)
        assert last(document) == Run("web-1", ONE, 100, 100)
        for request in (BEGIN, replace(BEGIN, run=OTHER), TaskRequest("look", "migrate")):
            assert decide(document, request, "web-2", 101) is document

    def test_only_the_host_that_runs_a_task_reports_on_it(self) -> None:
        document = played(BEGIN, TaskRequest("live", "migrate", ONE), TaskRequest("end", "migrate", ONE, status=3))
        assert last(document) == Run("web-1", ONE, 100, 102, 3)
        for do in ("live", "end"):
            assert decide(played(BEGIN), TaskRequest(do, "migrate", OTHER), "web-2", 103) == played(BEGIN)
            assert decide(document, TaskRequest(do, "migrate", ONE), "web-1", 103) is document

    def test_a_heartbeat_advances_after_the_clock_is_set_back(self) -> None:
        """Each report changes the document."""
        assert last(decide(played(BEGIN), TaskRequest("live", "migrate", ONE), "web-1", 7)).heard == 101

    def test_replacing_a_run_needs_its_id(self) -> None:
        for status, may in ((None, True), (3, True), (0, False)):
            document = played(BEGIN)
            if status is not None:
                document = decide(document, TaskRequest("end", "migrate", ONE, status=status), "web-1", 101)
            again = replace(BEGIN, run=OTHER, over=ONE)
            assert (last(decide(document, again, "web-2", 102)).run == OTHER) is may
            assert last(decide(document, replace(again, over="2" * 12), "web-2", 102)).run == ONE

    def test_only_one_replacement_of_a_run_succeeds(self) -> None:
        document = decide(played(BEGIN), replace(BEGIN, run=OTHER, over=ONE), "web-2", 101)
        assert decide(document, replace(BEGIN, run="2" * 12, over=ONE), "web-3", 102) is document

    def test_forgetting_a_task_needs_the_id_of_its_last_run(self) -> None:
        document = played(BEGIN)
        assert decide(document, TaskRequest("forget", "migrate", over=OTHER), "web-2", 101) is document
        assert decide(document, TaskRequest("forget", "migrate", over=ONE), "web-2", 101) == {}

    @pytest.mark.slow
    def test_a_new_task_is_refused_if_there_are_too_many(self) -> None:
        document: Document = {}
        for number in range(TASKS_MAX):
            host = f"web-{number:04}.eu.example.com"
            document = decide(
                document, TaskRequest("begin", f"migrate-{number:040x}", f"{number:012x}"), host, 1_700_000_000
            )
        assert len(canonical(dict(document))) <= VALUE_SIZE_MAX
        with pytest.raises(RefusedTaskError, match="--forget"):
            decide(document, BEGIN, "web-1", 1_700_000_000)
        name = f"migrate-{7:040x}"
        ended = decide(document, TaskRequest("end", name, f"{7:012x}", status=1), "web-1", 1_700_000_009)
        assert len(canonical(dict(ended))) <= VALUE_SIZE_MAX
        smaller = decide(ended, TaskRequest("forget", name, over=f"{7:012x}"), "web-1", 1_700_000_010)
        assert Run.of(decide(smaller, BEGIN, "web-1", 1_700_000_011), "migrate") is not None

    def test_long_names_are_refused_when_the_document_is_full(self) -> None:
        document: Document = {}
        size = 0
        with contextlib.suppress(RefusedTaskError):
            for size in range(TASKS_MAX):
                document = decide(
                    document, TaskRequest("begin", f"{size:064}", f"{size:012x}"), "h" * 100, 1_700_000_000
                )
        assert 0 < size < TASKS_MAX - 1
        assert len(canonical(dict(document))) <= VALUE_SIZE_MAX


class RetentionTests(SynchronousTestCase):
    def test_a_task_runs_again_after_its_retention(self) -> None:
        document = played(replace(BEGIN, keep=60), TaskRequest("end", "migrate", ONE))
        assert decide(document, replace(BEGIN, run=OTHER), "web-2", 161) is document
        assert last(decide(document, replace(BEGIN, run=OTHER), "web-2", 162)).run == OTHER

    def test_a_run_without_an_end_outlasts_a_short_retention(self) -> None:
        """Its command may still be running."""
        document = played(replace(BEGIN, keep=1))
        assert decide(document, replace(BEGIN, run=OTHER), "web-2", 100 + UNENDED_KEEP_MIN_S) is document
        assert last(decide(document, replace(BEGIN, run=OTHER), "web-2", 101 + UNENDED_KEEP_MIN_S)).run == OTHER

    def test_expired_tasks_make_room(self) -> None:
        """Not before waiting hosts have seen their end, and tasks without a retention stay."""
        document: Document = {f"cron-{n}": ["web-1", ONE, 0, 0, 0, 60] for n in range(TASKS_MAX - 1)}
        document = {**document, "permanent": ["web-1", ONE, 0, 0, 0]}
        with pytest.raises(RefusedTaskError):
            decide(document, BEGIN, "web-1", 60 + PRUNE_DELAY_S)
        assert sorted(decide(document, BEGIN, "web-1", 61 + PRUNE_DELAY_S)) == ["migrate", "permanent"]
