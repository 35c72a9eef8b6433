"""A node's audit file is rotated, and the node is killed, during writes."""

import json
from contextlib import suppress
from pathlib import Path

from tests.drills.exercise import START_WITHIN_S, Exercise
from tests.support.waiting import until

ROUNDS = 2


def audit(exercise: Exercise) -> None:
    """The current and the rotated files have every write that the node acknowledged."""
    report = exercise.report
    logs = exercise.directory / "logs"
    logs.mkdir()
    file = logs / "audit.jsonl"
    nodes = exercise.new_nodes()
    one = nodes[0]
    one.options = [*one.options, "--audit-file", str(file)]
    exercise.open(nodes)
    report.done("clients write continuously through n1 and n2")
    exercise.write_through(*nodes[:2])
    for number in range(ROUNDS):
        exercise.work()
        report.done("n1's audit file is rotated")
        _rotate(file, f"{number}a")
        exercise.work()
        report.done("it is rotated again, n1 is killed at once, and is restarted with its disk")
        _rotate(file, f"{number}b")
        with exercise.away(one):
            one.close()
            exercise.restart_with_disk(one)
    exercise.all_alive()
    exercise.work()
    exercise.end_writers()

    tags = {written.tag for written in exercise.acknowledged_by(one)}
    until(lambda: tags <= _tags_in(logs), START_WITHIN_S, "the audit files have every acknowledged write")
    report.seen("n1, audit files", f"all {len(tags)} acknowledged writes, in {len(list(logs.iterdir()))} files")
    exercise.verify()


def _rotate(file: Path, suffix: str) -> None:
    until(file.exists, START_WITHIN_S, "n1 has created its audit file")
    file.rename(file.with_suffix(f".{suffix}"))


def _tags_in(directory: Path) -> set[str]:
    tags = set()
    for path in directory.iterdir():
        for line in path.read_bytes().splitlines():
            with suppress(ValueError):  # the kill may have cut a line, which is then repeated
                tags.add(json.loads(line)["tag"])
    return tags
