"""Turn a node's streams into runs of programs, and find crash loops among them.

Programs also exit in a deployment, when workers are recycled and when a job is done. So one exit proves nothing, and
every rule here compares a group of namesakes with its own past.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import chain
from math import inf
from operator import attrgetter
from statistics import median_low
from typing import Final, NamedTuple

from onevalue.programs.registry import ENDED_MAX, Programs
from onevalue.programs.streams import REMEMBERED_S, Ending, OwnStream

RESTARTS_PER_PROGRAM: Final = 2
"""A crash loop has more restarts than this for each program that has gone. Three deployments in a row have not."""

RATE_FACTOR: Final = 4  # how many times as often as before the programs must exit
OUTLIVED_FACTOR: Final = 10  # programs that are this many times as old as their predecessors became have recovered
SPAN_MIN_S: Final = 0.1  # rates over shorter times are noise


class Group(NamedTuple):
    """Programs that are taken to run the same code. The selector is None for those that get the whole document."""

    name: str
    selector: str | None


class Run(NamedTuple):
    """One program, from the beginning of its first stream here. `stream` is its last."""

    began_s: float
    stream: OwnStream

    @property
    def ended_s(self) -> float:
        return self.stream.ended_s

    @property
    def life_s(self) -> float:
        return self.ended_s - self.began_s

    def was_running(self, time_s: float) -> bool:
        return self.began_s <= time_s <= self.ended_s


def streams_by_group(programs: Programs) -> dict[Group, list[OwnStream]]:
    by_key = defaultdict(list)
    for stream in chain(programs.ended, programs.open):
        by_key[stream.name, stream.traits.selector].append(stream)
    return {Group(*key): streams for key, streams in by_key.items()}


def runs_of(streams: Iterable[OwnStream]) -> list[Run]:
    """Return the programs that run or have exited, but none whose stream was ended by the node or the network."""
    by_process: dict[str, Run] = {}
    for stream in sorted(streams, key=attrgetter("began_s")):
        key = stream.process or stream.id
        earlier = by_process.get(key)
        by_process[key] = Run(stream.began_s if earlier is None else earlier.began_s, stream)
    return [run for run in by_process.values() if run.stream.ending in {None, Ending.CLOSED}]


def loop_window_s(programs: Programs, now: float) -> float:
    """Return how far back to look for a crash loop. The other two thirds of the remembered exits are its baseline."""
    remembered_s = REMEMBERED_S
    if len(programs.ended) >= ENDED_MAX:
        remembered_s = min(remembered_s, now - programs.ended[0].ended_s)
    return remembered_s / 3


def may_be_looping(streams: Sequence[OwnStream], since_s: float) -> bool:
    """Rule out a crash loop cheaply. In one, replacements have exited more often than programs have survived."""
    survivors = sum(stream.ending is None and stream.began_s <= since_s for stream in streams)
    exits = sum(stream.ending is Ending.CLOSED and stream.began_s > since_s for stream in streams)
    return exits > RESTARTS_PER_PROGRAM * max(1, survivors)


def crash_loop(runs: Sequence[Run], since_s: float, now: float) -> list[Run]:
    """Return a group's exits if a crash loop has begun since `since_s`, and otherwise none.

    Half of the programs must have gone, and their replacements must exit too, repeatedly and much faster than before.
    """
    present = [run for run in runs if run.was_running(since_s)]
    gone = [run for run in present if run.ended_s <= now]
    if not gone or 2 * len(gone) < len(present):
        return []
    replacements = [run for run in runs if since_s < run.began_s and run.ended_s <= now]
    usual = _exits_per_s(runs, present, since_s) * (now - since_s)
    if len(replacements) <= RESTARTS_PER_PROGRAM * len(gone) + RATE_FACTOR * usual:
        return []
    if _longest_succession(replacements) <= RESTARTS_PER_PROGRAM:  # a batch that ran side by side is no loop
        return []
    return [*gone, *replacements]


def _longest_succession(exits: Sequence[Run]) -> int:
    """Return the greatest number of these programs that ran one after another."""
    length = 0
    free_s = -inf
    for run in sorted(exits, key=attrgetter("ended_s")):
        if run.began_s >= free_s:
            length += 1
            free_s = run.ended_s
    return length


def _exits_per_s(runs: Sequence[Run], present: Sequence[Run], time_s: float) -> float:
    """Estimate how often a group's programs exited before this time. In doubt, the estimate is high."""
    exits = [run for run in runs if run.ended_s < time_s]
    if not exits:
        return 0.0
    # A loop that began ten seconds ago hardly shows in an average over minutes. So take the highest rate since any
    # start. A recent deployment does not raise it, because the programs that it ended had started long before.
    ages_s = sorted(max(SPAN_MIN_S, time_s - run.began_s) for run in exits)
    highest = max(count / age_s for count, age_s in enumerate(ages_s, 1))
    # A loop that is over must not hide the next, as when a bad value is tried again. The programs' age bounds the rate.
    age_s = max(SPAN_MIN_S, median_low(time_s - run.began_s for run in present))
    recent = sum(time_s - run.ended_s <= age_s for run in exits)
    return min(highest, (len(present) + recent) / age_s)


def usual_life_s(runs: Sequence[Run], time_s: float) -> float:
    """Return how long a group's programs ran before this time; infinity if they are not known to exit regularly."""
    lives_s = [run.life_s for run in runs if run.ended_s < time_s]
    if not lives_s:
        return inf
    life_s = median_low(lives_s)
    ages_s = [time_s - run.began_s for run in runs if run.was_running(time_s)]
    if ages_s and median_low(ages_s) > OUTLIVED_FACTOR * life_s:
        return inf
    return life_s
