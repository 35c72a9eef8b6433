"""Compare what `status` says about programs with what they read, throughout a scenario.

Each running member is sampled after each write, and about every two seconds. Switches only go off in the audited
scenarios, so a program is stale if it reads a switch as on that the member has as off. The member must count at least
that many programs as lacking the value, whether or not it adds that there may be more.
"""

import re
import threading
import time
from dataclasses import dataclass
from http.client import HTTPException

from tests.conformance.document import FOLLOWED

SAMPLE_PAUSE_S = 1.5
SAMPLE_TIME_MAX_S = 5

DRIVER_DELAY_MAX_S = 3
"""A provider parses a document after acknowledging it, and a driver polls. On a busy machine that takes seconds."""

_ABOUT_PROGRAMS = re.compile(r"\bprograms?\b|watch --exec")
_MERELY_SLOW = re.compile(r"program \S+ on \S+ is \d+ s behind( \(frozen\))?(, and \d+ more)?")


@dataclass(frozen=True, slots=True)
class Sample:
    """One member's `GET /v1/fleet?programs=true`.

    Attributes:
        off: the switches that were off at that member.
        count: the response's `programs`.
        alarms: the problems that concern programs, which fail `status --check`.
    """

    member: str
    began: float
    ended: float
    off: tuple
    count: dict
    alarms: tuple

    @property
    def total(self):
        return self.count["connected"] + self.count.get("missing", 0)

    @property
    def have(self):
        return self.count["have"] + self.count.get("missing_have", 0)

    @property
    def gaps(self):
        return " and ".join(self.count.get("incomplete", ()))

    def __str__(self):
        summary = self.count.get("text") or f"{self.have} of {self.total}"
        return f"{self.member} says {summary!r}" + "".join(f", with the alarm {alarm!r}" for alarm in self.alarms)


def sample_of(member):
    """Return None if the member does not respond, or its value changes meanwhile."""
    began = time.monotonic()
    paths = ("/v1/value", "/v1/fleet?programs=true&within=1")
    try:
        responses = [member.request("GET", path, timeout_s=SAMPLE_TIME_MAX_S) for path in paths]
    except OSError, HTTPException:
        return None
    if any(response.status != 200 for response in responses):
        return None
    state, fleet = (response.json() for response in responses)
    if state["tag"] != fleet["state"]["tag"]:
        return None
    problems = [problem["text"] for problem in fleet["health"]["troubles"]]
    return Sample(
        member=member.name,
        began=began,
        ended=time.monotonic(),
        off=_switches_off(state["value"]),
        count=fleet["programs"],
        alarms=tuple(text for text in problems if _ABOUT_PROGRAMS.search(text)),
    )


def _switches_off(value):
    shop = value["shop"] if isinstance(value, dict) else {}  # an empty cluster has a number
    return tuple(flag for flag in FOLLOWED if shop.get(flag.removeprefix("shop.")) is False)


class Audit:
    """Samples all members in the background, and writes the samples to status.log."""

    def __init__(self, world):
        self.samples = []
        self._world = world
        self._began = time.monotonic()
        self._has_ended = False
        self._is_due = {member: threading.Event() for member in world.members.values()}
        self._threads = [threading.Thread(target=self._follow, args=(member,)) for member in self._is_due]
        for thread in self._threads:
            thread.start()

    def sample_now(self):
        for is_due in self._is_due.values():
            is_due.set()

    def stop(self):
        self._has_ended = True
        self.sample_now()
        for thread in self._threads:
            thread.join()

    def _follow(self, member):
        while not self._has_ended:
            self._is_due[member].wait(SAMPLE_PAUSE_S)
            self._is_due[member].clear()
            self._take_sample(member)

    def _take_sample(self, member):
        if sample := sample_of(member):
            self.samples.append(sample)
            with (self._world.directory / "status.log").open("a") as log:
                print(f"{sample.began - self._began:5.1f} s, off: {' '.join(sample.off)}; {sample}", file=log)

    def false_claims(self):
        """Yield a sentence for each sample that counts a stale program as having the value, or omits it."""
        for sample in self.samples:
            stale = [program for program in self._world.all_programs if _is_stale(program, sample)]
            known = [str(program) for program in stale if not _is_exception(program, sample)]
            if len(known) > sample.total - sample.have:
                yield f"after {sample.began - self._began:.0f} s, {sample}, but these are stale: {', '.join(known)}"

    def false_alarms(self):
        """Yield a sentence for each sample with an alarm. On a busy machine, a program may really be 5 s behind."""
        for sample in self.samples:
            if any(not _MERELY_SLOW.fullmatch(alarm) for alarm in sample.alarms):
                yield f"after {sample.began - self._began:.0f} s, {sample}"


def _is_stale(program, sample):
    readings = program.readings_between(sample.began, sample.ended + DRIVER_DELAY_MAX_S)
    return bool(readings) and any(all(reading[flag] == "1" for reading in readings) for flag in sample.off)


def _is_exception(program, sample):
    """Return whether the member cannot know what this program reads, and says that its count is incomplete."""
    if "the cluster was rebuilt" in sample.gaps:
        return True
    return program.joined_in_partition <= sample.ended + DRIVER_DELAY_MAX_S and bool(sample.gaps)
