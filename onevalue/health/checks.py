"""Evaluate the health of a node and its fleet. Every view, from `/readyz` to the web UI, renders this one report.

Views that judged for themselves would disagree during an incident. So `evaluate` is a pure function of what this node
knows of itself (`LocalHealth`) and of the others (`Hosts`). It returns `Problem`s, each with a remedy, the worst first.

The first problem sets the level: "wait" if it should pass by itself, as during a restart, and otherwise "bad".
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import inf
from typing import NamedTuple

from onevalue.common.membership.members import HAS_LEFT, NOT_FOUND, NOT_JOINED, OTHER_CLUSTER
from onevalue.common.monitoring.problems import NAMED_MAX, Problem
from onevalue.common.text.durations import coarse_duration
from onevalue.common.text.wording import abridged, counted, plural
from onevalue.gossip.swim.unreadable import OTHER_LABEL
from onevalue.health.hosts import Hosts
from onevalue.programs.reports.exec_results import RUN_AGAIN

RESTART_TIME_MAX_S = 60.0
"""A host that left less than this long ago may just be restarting. After that it counts as missing."""


# Not a bare `undo`: the program may never have worked, and the last write may be another team's kill switch.
_UNDO_THE_CAUSE = "If a write in `onevalue history` is the cause: onevalue undo TAG"

_ABSENT = {HAS_LEFT, NOT_JOINED, NOT_FOUND}
"""The reasons that mean a host is simply absent. Any other reason is a mismatch of key, label or cluster name."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalHealth:
    """The health of this node.

    Attributes:
        not_ready: why the node rejects writes, apart from disk problems; None if it accepts writes.
        isolated: a sentence that says why the node has no contact with other members; None if it has contact.
        unreached: a clause that says which advertised address is unreachable, and for whom; None if there is none.
        missed: a clause that names a newer state that the node cannot fetch, and its source; None if there is none.
        disk: why the journal cannot write; None if it can.
        up_s: the uptime after a recent restart; else None.
        voters: the voters of a strict cluster; empty in an open one.
    """

    name: str = ""
    learning: bool = False
    not_ready: str | None = None
    isolated: str | None = None
    missed: str | None = None
    unreached: str | None = None
    disk: str | None = None
    problems: Sequence[Problem] = ()
    up_s: float | None = None
    voters: Sequence[str] = ()


class ObservedProblem(Problem):
    """A problem of another host that only this host can see, and therefore reports to the others."""


class UnverifiedProblem(ObservedProblem):
    """A problem that anyone can cause without a token. It comes last, and is never `here`, which would page."""


def unverified_last(problems: Sequence[Problem]) -> list[Problem]:
    return sorted(problems, key=lambda problem: isinstance(problem, UnverifiedProblem))


class Health(NamedTuple):
    """The health of the fleet.

    Attributes:
        level: "good", "wait" or "bad".
        problems: the problems found, the worst first; empty if the level is "good".
    """

    level: str
    text: str
    more: str
    problems: Sequence[Problem]
    hosts: Hosts


def evaluate(here: LocalHealth, hosts: Hosts, *, asked: bool = True) -> Health:
    """Return the health of a node and its fleet. Hosts that did not respond are a problem only if `asked` is set."""
    mismatches = [f"{host} {why}." for host, why in hosts.absent.items() if why not in _ABSENT]
    faults = [*_local_problems(here, mismatches=bool(mismatches)), *_host_problems(here.name, hosts)]
    faults = unverified_last(faults)
    problems = sorted(
        [*faults, *_staleness(here, hosts), *_missing(hosts, asked=asked)], key=lambda problem: problem.waits
    )
    level = "good"
    if problems:
        level = "wait" if problems[0].waits else "bad"
    return Health(level, *_headline(here, hosts, faults, mismatches), problems, hosts)


# Problems -------------------------------------------------------------------------------------------------------------


def _local_problems(here: LocalHealth, *, mismatches: bool) -> Iterator[Problem]:
    """Yield this node's problems.

    `mismatches` means that other hosts have another key, which explains any isolation.
    """
    if here.learning:
        yield Problem("this node rejects writes: it is fetching the document from the others", here=True, waits=True)
        return
    if here.isolated is not None:
        remedy = "" if mismatches else "check the network and the other nodes"
        yield Problem(_clause(here.isolated), remedy, here=True)
    if here.not_ready is not None:
        yield Problem(f"this node rejects writes: {_clause(here.not_ready)}", here=True)
    if here.missed is not None:
        yield Problem(here.missed, "open that TCP port between the nodes", here=True)
    if here.unreached is not None:
        yield Problem(here.unreached, "give each node an --advertise address that all the others can reach", here=True)
    if here.disk is not None:
        yield _disk_problem(here.name, here.disk, here=True)
    yield from here.problems


def _host_problems(name: str, hosts: Hosts) -> Iterator[Problem]:
    for shared, addresses in hosts.namesakes.items():
        who = f"{len(addresses)} machines are named {shared}: {', '.join(addresses[:NAMED_MAX])}"
        yield Problem(who, "give each its own --name and --data-dir", here=shared == name)
    disks = [_disk_problem(host, why) for host, why in hosts.stuck.items()]
    yield from _summarized(disks, "the disks of {} nodes are not writable", "free disk space on them")
    failing = [_failure_problem(host, why, here=host == name) for host, why in hosts.failing.items()]
    yield from _summarized(
        failing,
        "programs on {} nodes failed to apply the document",
        f"check their logs. {RUN_AGAIN}. {_UNDO_THE_CAUSE}",
    )
    yield from _summarized(
        [Problem(text, f"for details, run on {host}: onevalue status") for host, text in hosts.warnings.items()],
        "{} nodes have other problems",
        "to list them: onevalue members",
    )


def _staleness(here: LocalHealth, hosts: Hosts) -> Iterator[Problem]:
    """Yield a problem if other hosts have a newer value, unless the cause is already reported."""
    if hosts.ahead and here.missed is None and not here.learning:
        yield Problem(
            _are_ahead(hosts.ahead), "if this persists, check TCP connectivity between the nodes", here=True, waits=True
        )


def _are_unseen(hosts: Hosts) -> str:
    """A node that crashed before this one joined is unknown here, just like one that never started."""
    return counted(hosts.never_seen, "node is down or has not joined", "nodes are down or have not joined")


def _missing(hosts: Hosts, *, asked: bool) -> Iterator[Problem]:
    replaced = hosts.cluster_size is not None and hosts.up >= hosts.cluster_size  # then absent hosts were replaced
    if not replaced:
        down = [
            Problem(_is_down(host, hosts.down[host]), f"{_check(host)}, {_or_forget(host)}")
            for host in _latest_first(hosts.down)
            if host not in hosts.absent  # that entry is more specific
        ]
        yield from _summarized(down, "{} nodes are down", "to list them: onevalue members")
        absent = [_absent_problem(host, why, hosts.left.get(host)) for host, why in hosts.absent.items()]
        remedy = "check whether they are running and reachable, or remove them from --join"
        fixes = [_fix_mismatch(why) for why in hosts.absent.values() if why not in _ABSENT]
        yield from _summarized(absent, "{} nodes that --join names are missing", fixes[0] if fixes else remedy)
    if hosts.never_seen:
        who = _are_unseen(hosts)
        remedy = "check whether all nodes are running and reachable, or correct --cluster-size"
        yield Problem(who, remedy, waits=True)
    silent = _silent(hosts) if asked else []
    for names, one, many in (
        (hosts.suspect, "is not responding, and may be down", "are not responding, and may be down"),
        (hosts.behind, "has an older value", "have an older value"),
        (silent, "has not reported its state", "have not reported their state"),
    ):
        yield from _summarized([Problem(f"{host} {one}", waits=True) for host in sorted(names)], f"{{}} nodes {many}")


def _summarized(problems: Sequence[Problem], many: str, remedy: str = "") -> Iterator[Problem]:
    """Yield problems of one kind, or a single summary if there are many."""
    if len(problems) <= NAMED_MAX:
        yield from problems
    else:
        here = any(problem.here for problem in problems)
        waits = all(problem.waits for problem in problems)
        yield Problem(many.format(len(problems)), remedy, here, waits)


def _disk_problem(host: str, why: str, *, here: bool = False) -> Problem:
    remedy = f"free disk space on {host}, or repair its disk; the node recovers automatically"
    # This must not begin with the host's name: scripts count such lines in the output of `onevalue members`.
    return Problem(f"the disk of {host} is not writable: {why.partition('. ')[0].rstrip('.')}", remedy, here)


def _failure_problem(host: str, why: str, *, here: bool) -> Problem:
    text = f"a program on {host} failed to apply the document"
    if why:
        text += f": {_clause(why)}"
    return Problem(text, f"check its log on that host. {RUN_AGAIN}. {_UNDO_THE_CAUSE}", here=here)


def _check(host: str) -> str:
    # From here, a stopped host and a partitioned one look the same.
    return f"check whether {host} is running and reachable"


def _fix_mismatch(why: str) -> str:
    if why.startswith(OTHER_CLUSTER):
        return "correct --join or --cluster-name on the node that is in the wrong cluster"
    if why == OTHER_LABEL:
        return "give all nodes the same --label, and restart those that had another"
    # After a key rotation, keyring.json takes precedence over --key-file.
    return (
        "on each node with the wrong key, put the cluster's current key in --key-file,"
        " delete keyring.json from the data directory if it exists, and restart"
    )


def _or_forget(host: str) -> str:
    # Without --prune, a host that --join names would still be reported as having left.
    return f"or if it is gone permanently: onevalue force-leave {host} --prune"


def _absent_problem(host: str, why: str, for_s: float | None) -> Problem:
    """Return the problem for a `--join` host that is not a member. `for_s` is the time since the host left, if any."""
    if why == HAS_LEFT:
        waits = for_s is not None and for_s < RESTART_TIME_MAX_S
        return Problem(_has_left(host, for_s), f"start {host} again, {_or_forget(host)}", waits=waits)
    if why == NOT_JOINED:
        return Problem(f"{host} {why}", f"{_check(host)}, or remove it from --join", waits=True)
    if why == NOT_FOUND:
        return Problem(f"{host} {why}", "correct --join or the DNS record")
    return Problem(f"{host} {why}", _fix_mismatch(why))


# The headline ---------------------------------------------------------------------------------------------------------


def _headline(here: LocalHealth, hosts: Hosts, faults: Sequence[Problem], mismatches: Sequence[str]) -> tuple[str, str]:
    """Return the headline of the health report, and the sentences that follow it."""
    if here.learning:
        wait = "Until one responds, it rejects writes, and its document may be stale."
        return "This node is fetching the document from the other nodes.", wait
    if here.isolated is not None:
        write = "Writes are rejected" if here.voters else "Writes stay on this node"
        return here.isolated, " ".join(
            [*mismatches[:NAMED_MAX], f"The document may be stale. {write} until it reconnects."]
        )
    started = []
    if here.up_s is not None:
        started.append(f"This node restarted {coarse_duration(here.up_s) or 'a few seconds'} ago.")
    away = [name for name in here.voters if name in hosts.down]
    first = [_sentence(problem.text, [here.name, *hosts.warnings]) for problem in faults]
    if away and 2 * len(away) >= len(here.voters):
        first = [f"Writes are unavailable: {len(away)} of {len(here.voters)} voters are down.", *first]
    sentences = [*first, _in_sync(hosts), *_more(hosts), *started]
    return sentences[0], " ".join(sentences[1:])


def _in_sync(hosts: Hosts) -> str:
    have = hosts.have
    count = hosts.count
    if hosts.in_stage:  # "in sync" would suggest that all hosts read the same value
        if have < count:
            return f"{have} of {count} nodes {plural(have, 'has', 'have')} received the rollout."
        return f"A rollout is in progress on {hosts.in_stage} of {counted(count, 'node')}."
    if hosts.unasked:
        return f"{have} of {hosts.asked} sampled nodes in sync ({count} in total)."
    return "Single node." if have == count == 1 else f"{have} of {counted(count, 'node')} in sync."


def _more(hosts: Hosts) -> list[str]:
    sentences = []
    if hosts.down:
        sentences.append(_down(hosts.down))
    gone = {name: for_s for name, for_s in hosts.left.items() if hosts.absent.get(name, HAS_LEFT) == HAS_LEFT}
    left = sorted(gone, key=lambda name: _longest_if_unknown(gone[name]))
    sentences += [f"{_has_left(name, gone[name])}." for name in left[:NAMED_MAX] if name in hosts.absent or gone[name]]
    absent = {name: why for name, why in hosts.absent.items() if why != HAS_LEFT}
    sentences += [f"{name} {why}." for name, why in [*absent.items()][:NAMED_MAX]]
    if hosts.suspect:
        verb = plural(len(hosts.suspect), "is", "are")
        sentences.append(f"{_named(hosts.suspect)} {verb} not responding, and may be down.")
    if hosts.never_seen:
        sentences.append(f"{_are_unseen(hosts)}.")
    if hosts.behind:
        sentences.append(f"{_named(hosts.behind)} {plural(len(hosts.behind), 'is', 'are')} behind.")
    if hosts.ahead:
        sentences.append(f"{_are_ahead(hosts.ahead)}.")
    if silent := _silent(hosts):
        sentences.append(f"{_named(silent)} {plural(len(silent), 'has', 'have')} not reported yet.")
    return sentences


def _down(down: Mapping[str, float | None]) -> str:
    last = _latest_first(down)
    if len(last) == 1:
        return f"{_is_down(last[0], down[last[0]])}. It will catch up when it returns."
    named = []
    for name in last:
        span = coarse_duration(down[name])
        named.append(f"{name} for {span}" if span else name)
    named = abridged(named, NAMED_MAX, "{} more")
    return f"{len(last)} nodes are down: {_listed(named)}. They will catch up when they return."


# Formatting -----------------------------------------------------------------------------------------------------------


def _latest_first(down: Mapping[str, float | None]) -> list[str]:
    """Return the names of these hosts, the most recent failure first."""
    return sorted(down, key=lambda name: (_longest_if_unknown(down[name]), name))


def _longest_if_unknown(for_s: float | None) -> float:
    return inf if for_s is None else for_s


def _silent(hosts: Hosts) -> list[str]:
    """Return the hosts that did not respond, except those that are suspect or ahead, which are reported separately."""
    return [name for name in hosts.silent if name not in hosts.suspect and name not in hosts.ahead]


def _are_ahead(names: Sequence[str]) -> str:
    return f"{_named(names)} {plural(len(names), 'has', 'have')} a newer value than this node"


def _is_down(name: str, for_s: float | None) -> str:
    span = coarse_duration(for_s)
    return f"{name} has been down for {span}" if span else f"{name} is down"


def _has_left(name: str, for_s: float | None) -> str:
    span = coarse_duration(for_s)
    return f"{name} left {span} ago" if span else f"{name} has left"


def _sentence(clause: str, names: Sequence[str]) -> str:
    """Turn a clause into a sentence, without capitalizing a leading host name."""
    if clause.partition(" ")[0] in names:
        return f"{clause}."
    return f"{clause[0].upper()}{clause[1:]}."


def _clause(text: str) -> str:
    """Strip a sentence's final period."""
    return text.rstrip(". ")


def _named(names: Sequence[str]) -> str:
    return _listed(sorted(names)) if len(names) <= NAMED_MAX else counted(len(names), "node")


def _listed(items: Sequence[str]) -> str:
    return items[0] if len(items) == 1 else f"{', '.join(items[:-1])} and {items[-1]}"
