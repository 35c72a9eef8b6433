"""Who may run a task: a function from the document of all tasks and a request to the new document.

The voters decide the document by conditions, so of two requests at the same moment one comes after the other. Whoever
begins a run invents its id, and so may ask again if an answer was lost.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple, Self, TypeAlias

from onevalue.common.errors import OneValueError
from onevalue.document.values import VALUE_SIZE_MAX, Value, canonical

TASKS_MAX = 1000
"""Tasks that are kept. With long names of tasks and hosts fewer fit into VALUE_SIZE_MAX."""

NEARLY_FULL = 0.8
"""Share of the capacity from which the health report warns."""

PRUNE_DELAY_S = 300
"""Seconds for which an expired task stays in the document, so that hosts that wait for it still see its end."""

UNENDED_KEEP_MIN_S = 3600
"""Shortest retention of a run without a known end: its host may only be partitioned."""

STATUS_MAX = 255
"""Largest exit status."""

NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._:/@+-]{0,63}")
"""What a task may be called. A commit of git has room in it."""

RUN = re.compile(r"[0-9a-f]{12}")
"""The id of a run, which its host invents."""

MAKE_ROOM = "forget old tasks (onevalue once --forget PATTERN --older-than 30d), and run recurring ones with --keep"

Document: TypeAlias = Mapping[str, Value]
"""The last run of each task by the task's name: a list of the fields of `Run`, as a thousand objects are too large."""


class RefusedTaskError(OneValueError):
    """The request cannot be done, and would not be later. Nothing has changed."""


class Run(NamedTuple):
    """The last run of a task.

    Attributes:
        host: the node that has it.
        run: its id.
        began: seconds since 1970, by the clock of that node.
        heard: when the host was last heard of, by the same clock; at the end, that time.
        status: the exit status; None if no end is known.
        keep: seconds after `heard` at which the task expires; None: never. Older releases ignore it.
    """

    host: str
    run: str
    began: int
    heard: int
    status: int | None = None
    keep: int | None = None

    def has_expired(self, now: float) -> bool:
        """Return whether the retention is over, so that the task counts as forgotten."""
        least_s = UNENDED_KEEP_MIN_S if self.status is None else 0
        return self.keep is not None and now > self.heard + max(self.keep, least_s)

    @classmethod
    def of(cls, document: Document, name: str) -> Self | None:
        """Return the last run of a task; None if there is no such task."""
        entry = document.get(name)
        return cls(*entry[: len(cls._fields)]) if isinstance(entry, list) else None  # type: ignore[arg-type]  # written by `_with`


@dataclass(frozen=True, slots=True)
class TaskRequest:
    """What a host wants.

    Attributes:
        do: `begin` a run, say that it `lives`, or has its `end`; `forget` the task; or only `look`.
        name: of the task.
        run: id of the run of this host; with `look`, of the run that it waits for.
        over: id of a run that is over, or whose host is dead. `begin` and `forget` may replace only this one.
        status: exit status, with `end`.
        keep: retention in seconds, with `begin`; None: indefinitely.
    """

    do: str
    name: str
    run: str = ""
    over: str = ""
    status: int = 0
    keep: int | None = None


DEEDS = ("begin", "live", "end", "forget", "look")
"""What a request may do."""


def decide(document: Document, request: TaskRequest, host: str, now: int) -> Document:
    """Return the document after a request; the same one if nothing changes.

    Args:
        document: as the voters hold it.
        request: of a client on the host.
        host: name of its node.
        now: seconds since 1970 there.

    Raises:
        RefusedTaskError: there is no room for one more task.
    """
    last = Run.of(document, request.name)
    match request.do:
        case "begin" if last is None or last.has_expired(now) or (last.run == request.over and last.status != 0):
            new = Run(host, request.run, now, now, keep=request.keep)
            return _with_new(unexpired(document, now - PRUNE_DELAY_S), request.name, new)
        case "live" | "end" if last is not None and last.run == request.run and last.status is None:
            heard = max(now, last.heard + 1)  # others see by it that the host lives, even if its clock was set back
            status = request.status if request.do == "end" else None
            return _with(document, request.name, last._replace(heard=heard, status=status))
        case "forget" if last is not None and last.run == request.over:
            return {name: entry for name, entry in document.items() if name != request.name}
        case _:
            return document


def unexpired(document: Document, now: float) -> Document:
    """Return the document without the tasks that have expired."""
    return {
        name: entry
        for name, entry in document.items()
        if not ((run := Run.of(document, name)) and run.has_expired(now))
    }


def usage(document: Document) -> float:
    """Return the share of the capacity that a document takes, by count or by size."""
    return max(len(document) / TASKS_MAX, len(canonical(dict(document))) / VALUE_SIZE_MAX)


def _with_new(document: Document, name: str, run: Run) -> Document:
    changed = _with(document, name, run)
    if usage(changed) > 1:
        raise RefusedTaskError(f"the task list is full, with {len(document)} tasks: {MAKE_ROOM}")
    return changed


def _with(document: Document, name: str, run: Run) -> Document:
    return {**document, name: list(run if run.keep is not None else run[:-1])}
