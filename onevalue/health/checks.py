"""Judge how a node and its fleet are. All who tell it, from `/readyz` to the live page, print this one report."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import inf
from typing import NamedTuple

from onevalue.common.members import HAS_LEFT, NOT_FOUND, NOT_JOINED, OTHER_CLUSTER
from onevalue.common.problems import NAMED_MAX, Problem
from onevalue.gossip.swim.unreadable import OTHER_LABEL
from onevalue.health.hosts import Hosts

RESTART_TIME_MAX_S = 60.0
"""A host that leaves may be back in this time, as its node is replaced. After that it is missed."""

_UNITS = (("days", 86400, 2 * 86400), ("h", 3600, 3600), ("min", 60, 60), ("s", 1, 10))
"""Name, length in seconds, and the shortest time that is given in this unit."""


_ABSENT = {HAS_LEFT, NOT_JOINED, NOT_FOUND}
"""What is said of hosts that are not there. All else means that one has another key or label."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LocalHealth:
    """How this node itself is.

    Attributes:
        name: of the node.
        learning: it does not know yet which value the others have.
        not_ready: why it takes no writes, its disk apart; None if it does.
        isolated: a sentence that says why it hears nothing of the others; None if it does.
        unreached: a clause that says who does not reach whom at an advertised address; None if all do.
        missed: a clause that says which newer state it cannot get, and from where; None if it has the newest.
        disk: why its disk takes no writes; None if it does.
        problems: what the checks of other components have found (`HealthReport.checks`).
        up_s: for how many seconds it is up, if that is news; else None.
        voters: the nodes that decide the writes of a strict cluster; none in an open one.
    """

    name: str = ""
    learning: bool = False
    not_ready: str | None = None
    isolated: str | None = None
    missed: str | None = None
    unreached: str | None = None
    disk: str | None = None
    problems: Sequence["Problem"] = ()
    up_s: float | None = None
    voters: Sequence[str] = ()


class ObservedProblem(Problem):
    """A problem of another host that only this host can see, so it reports it to the others."""


class Health(NamedTuple):
    """How the fleet is.

    Attributes:
        level: "good", "wait" or "bad".
        text: the first sentence for people.
        more: what else to know.
        problems: all that is wrong, the worst first; nothing if the level is "good".
        hosts: the hosts that were judged.
    """

    level: str
    text: str
    more: str
    problems: Sequence[Problem]
    hosts: Hosts


def judge(here: LocalHealth, hosts: Hosts, *, asked: bool = True) -> Health:
    """Return how a node and its fleet are.

    Args:
        here: how the node is.
        hosts: the hosts as it knows them.
        asked: the hosts have been asked, so it matters if one has not said what it holds.
    """
    strangers = [f"{host} {why}." for host, why in hosts.absent.items() if why not in _ABSENT]
    faults = [*_own(here, strangers=bool(strangers)), *_faults(here.name, hosts)]
    problems = sorted([*faults, *_old(here, hosts), *_missing(hosts, asked=asked)], key=lambda problem: problem.waits)
    level = "good" if not problems else "wait" if problems[0].waits else "bad"
    return Health(level, *_told(here, hosts, faults, strangers), problems, hosts)


# What is wrong --------------------------------------------------------------------------------------------------------


def _own(here: LocalHealth, *, strangers: bool) -> Iterator[Problem]:
    """Yield what is wrong with this node. `strangers`: other hosts have another key, which says why it is alone."""
    if here.learning:
        why = "it is asking the other hosts for the value"
        yield Problem(f"this host takes no writes: {why}", here=True, waits=True)
        return
    if here.isolated is not None:
        remedy = "" if strangers else "see whether the network and the other hosts work"
        yield Problem(_clause(here.isolated), remedy, here=True)
    if here.not_ready is not None:
        yield Problem(f"this host takes no writes: {_clause(here.not_ready)}", here=True)
    if here.missed is not None:
        yield Problem(here.missed, "let the hosts reach that TCP port of each other", here=True)
    if here.unreached is not None:
        yield Problem(here.unreached, "give each node an --advertise address that all the others reach", here=True)
    if here.disk is not None:
        yield _disk_problem(here.name, here.disk, here=True)
    yield from here.problems


def _faults(name: str, hosts: Hosts) -> Iterator[Problem]:
    """Yield what is wrong with hosts that are up."""
    for shared, addresses in hosts.namesakes.items():
        who = f"{len(addresses)} machines are called {shared}: {', '.join(addresses[:NAMED_MAX])}"
        yield Problem(who, "give all but one a --name and a --data-dir of their own", here=shared == name)
    disks = [_disk_problem(host, why) for host, why in hosts.stuck.items()]
    yield from _few(disks, "the disks of {} hosts take no writes", "make room there")
    failing = [
        Problem(
            f"a program on {host} failed with the value{why and f': {_clause(why)}'}",
            "see why in its log there, or take the change back: onevalue undo",
            here=host == name,
        )
        for host, why in hosts.failing.items()
    ]
    yield from _few(failing, "programs on {} hosts failed with the value", "take the change back: onevalue undo")
    yield from _few(
        [Problem(text, f"see `onevalue status` on {host}") for host, text in hosts.uneasy.items()],
        "{} hosts have other trouble",
        "see `onevalue members`",
    )


def _old(here: LocalHealth, hosts: Hosts) -> Iterator[Problem]:
    """Yield that others have a newer value, unless this node knows why it lacks that."""
    if hosts.ahead and here.missed is None and not here.learning:
        yield Problem(
            _are_ahead(hosts.ahead), "if that lasts, see whether TCP passes between the hosts", here=True, waits=True
        )


def _missing(hosts: Hosts, *, asked: bool) -> Iterator[Problem]:
    """Yield which hosts are away, or lack the value."""
    replaced = hosts.cluster_size is not None and hosts.up >= hosts.cluster_size  # by others, so nobody misses them
    if not replaced:
        down = [
            Problem(_is_down(host, hosts.down[host]), f"{_check(host)}, {_or_forget(host)}")
            for host in _last(hosts.down)
            if host not in hosts.absent  # which says more
        ]
        yield from _few(down, "{} hosts are down", "`onevalue members` lists them")
        absent = [_absent_problem(host, why, hosts.left.get(host)) for host, why in hosts.absent.items()]
        remedy = "check whether they are running and reachable, or remove them from --join"
        mismatches = [_fix_mismatch(why) for why in hosts.absent.values() if why not in _ABSENT]
        yield from _few(absent, "{} hosts that --join names are missing", mismatches[0] if mismatches else remedy)
    if hosts.never_seen:
        who = f"{_counted(hosts.never_seen)} {_has(hosts.never_seen)} not joined yet"
        remedy = "check whether all hosts are running and reachable, or correct --cluster-size"
        yield Problem(who, remedy, waits=True)
    silent = _silent(hosts) if asked else []
    for names, one, many in (
        (hosts.suspect, "does not answer, and may be down", "do not answer, and may be down"),
        (hosts.behind, "has an older value", "have an older value"),
        (silent, "has not said which value it has", "have not said which value they have"),
    ):
        yield from _few([Problem(f"{host} {one}", waits=True) for host in sorted(names)], f"{{}} hosts {many}")


def _few(problems: Sequence[Problem], many: str, remedy: str = "") -> Iterator[Problem]:
    """Yield these troubles, which are of one kind; or one that counts them, if they are many."""
    if len(problems) <= NAMED_MAX:
        yield from problems
    else:
        here, waits = any(each.here for each in problems), all(each.waits for each in problems)
        yield Problem(many.format(len(problems)), remedy, here, waits)


def _disk_problem(host: str, why: str, *, here: bool = False) -> Problem:
    remedy = f"make room on {host}, or mend its disk: the node goes on by itself"
    return Problem(f"the disk of {host} takes no writes: {why.partition('. ')[0].rstrip('.')}", remedy, here)


def _check(host: str) -> str:
    # From here, a stopped host and a partitioned one look the same.
    return f"check whether {host} is running and reachable"


def _fix_mismatch(why: str) -> str:
    """Return the fix for a host that has another key, label or cluster name."""
    if why.startswith(OTHER_CLUSTER):
        return "correct --join or --cluster-name on the host that is in the wrong cluster"
    if why == OTHER_LABEL:
        return "give all hosts the same --label, and restart those that had another"
    # After a key rotation, keyring.json takes precedence over --key-file.
    return (
        "on each host with the wrong key, put the cluster's current key in --key-file,"
        " delete keyring.json from the data directory if it exists, and restart"
    )


def _or_forget(host: str) -> str:
    # Without --prune, a host that --join names would be missed as one that has left.
    return f"or if it is gone permanently: onevalue force-leave {host} --prune"


def _absent_problem(host: str, why: str, for_s: float | None) -> Problem:
    """Return the trouble with a host that `--join` names. `for_s`: since it has left, if it has."""
    if why == HAS_LEFT:
        waits = for_s is not None and for_s < RESTART_TIME_MAX_S
        return Problem(_has_left(host, for_s), f"start {host} again, {_or_forget(host)}", waits=waits)
    if why == NOT_JOINED:
        return Problem(f"{host} {why}", f"{_check(host)}, or remove it from --join", waits=True)
    if why == NOT_FOUND:
        return Problem(f"{host} {why}", "correct --join, or the name server")
    return Problem(f"{host} {why}", _fix_mismatch(why))


# What people read first -----------------------------------------------------------------------------------------------


def _told(here: LocalHealth, hosts: Hosts, faults: Sequence[Problem], strangers: Sequence[str]) -> tuple[str, str]:
    """Return the first sentence, and what else to know."""
    if here.learning:
        wait = "Until one answers, this host takes no writes, and its value may be old."
        return "This host is asking the others for the value.", wait
    if here.isolated is not None:
        write = "Nobody can write here" if here.voters else "What you write here reaches nobody"
        return here.isolated, " ".join([*strangers[:NAMED_MAX], f"The value may be old. {write} until they answer."])
    started = [] if here.up_s is None else [f"This host was started {_span(here.up_s) or 'some seconds'} ago."]
    away = [name for name in here.voters if name in hosts.down]
    first = [_sentence(problem.text, [here.name, *hosts.uneasy]) for problem in faults]
    if away and 2 * len(away) >= len(here.voters):
        first = [f"Nobody can write, as {len(away)} of {len(here.voters)} voters are down.", *first]
    held = _held(hosts, "the value" if first else "it")  # behind a full disk, "all have it" would alarm
    sentences = [*first, held, *_more(hosts), *started]
    return sentences[0], " ".join(sentences[1:])


def _held(hosts: Hosts, it: str) -> str:
    """Return how many hosts have the value, which is called `it`."""
    have, count = hosts.have, hosts.count
    if hosts.in_stage:  # "it" could be the old value or the new one
        know = f"{have} of {count} hosts know{'s' * (have == 1)} of the rollout."
        return know if have < count else f"A rollout is under way on {hosts.in_stage} of {_counted(count)}."
    if hosts.unasked:
        some = f"{have} of the {hosts.asked}" if have < hosts.asked else f"All {have}"
        return f"{some} hosts that were asked {_has(have)} {it}, of {_counted(count)}."
    if have < count:
        return f"{have} of {count} hosts {_has(have)} {it}."
    return {1: f"This host has {it}. There is no other.", 2: f"Both hosts have {it}."}.get(
        count, f"All {count} hosts have {it}."
    )


def _more(hosts: Hosts) -> list[str]:
    """Return a sentence about each kind of host that is away or lacks the value."""
    sentences = []
    if hosts.down:
        sentences.append(_down(hosts.down))
    gone = {name: for_s for name, for_s in hosts.left.items() if hosts.absent.get(name, HAS_LEFT) == HAS_LEFT}
    left = sorted(gone, key=lambda name: inf if (for_s := gone[name]) is None else for_s)
    sentences += [f"{_has_left(name, gone[name])}." for name in left[:NAMED_MAX] if name in hosts.absent or gone[name]]
    absent = {name: why for name, why in hosts.absent.items() if why != HAS_LEFT}
    sentences += [f"{name} {why}." for name, why in [*absent.items()][:NAMED_MAX]]
    if hosts.suspect:
        sentences.append(f"{_named(hosts.suspect)} {_does(len(hosts.suspect))} not answer, and may be down.")
    if hosts.never_seen:
        sentences.append(f"{_counted(hosts.never_seen)} {_has(hosts.never_seen)} not joined yet.")
    if hosts.behind:
        it = "know of it" if hosts.in_stage else "have it"
        sentences.append(f"{_named(hosts.behind)} {_does(len(hosts.behind))} not {it} yet.")
    if hosts.ahead:
        sentences.append(f"{_are_ahead(hosts.ahead)}.")
    if silent := _silent(hosts):
        sentences.append(f"{_named(silent)} {_has(len(silent))} not said yet.")
    return sentences


def _down(down: Mapping[str, float | None]) -> str:
    """Name the hosts that went down last."""
    back = (
        f"{'It catches' if len(down) == 1 else 'They catch'} up when {'it is' if len(down) == 1 else 'they are'} back."
    )
    last = _last(down)
    if len(last) == 1:
        return f"{_is_down(last[0], down[last[0]])}. {back}"
    named = [name + (f" for {span}" if (span := _span(down[name])) else "") for name in last[:NAMED_MAX]]
    more = [f"{len(last) - NAMED_MAX} more"] if len(last) > NAMED_MAX else []
    return f"{len(last)} hosts are down: {_listed([*named, *more])}. {back}"


# Words ----------------------------------------------------------------------------------------------------------------


def _last(down: Mapping[str, float | None]) -> list[str]:
    """Return the names of these hosts, those that went down last first."""
    return sorted(down, key=lambda name: (inf if (for_s := down[name]) is None else for_s, name))


def _silent(hosts: Hosts) -> list[str]:
    """Return the silent hosts, except suspects and hosts that are ahead: those get their own sentence."""
    return [name for name in hosts.silent if name not in hosts.suspect and name not in hosts.ahead]


def _are_ahead(names: Sequence[str]) -> str:
    return f"{_named(names)} {_has(len(names))} a newer value than this host"


def _is_down(name: str, for_s: float | None) -> str:
    return f"{name} has been down for {span}" if (span := _span(for_s)) else f"{name} is down"


def _has_left(name: str, for_s: float | None) -> str:
    return f"{name} left {span} ago" if (span := _span(for_s)) else f"{name} has left"


def _span(seconds: float | None) -> str:
    """Return "5 min", or "" for a short time. Round, since each new text goes to every page."""
    for unit, length, least in _UNITS:
        if seconds is not None and seconds >= least:
            whole = int(seconds / length)
            return f"{whole - whole % 10 if unit == 's' else whole} {unit}"
    return ""


def _sentence(clause: str, names: Sequence[str]) -> str:
    """Return a clause with a full stop, and with a capital unless it begins with one of these names."""
    return f"{clause}." if clause.partition(" ")[0] in names else f"{clause[0].upper()}{clause[1:]}."


def _clause(text: str) -> str:
    """Return a sentence without its end."""
    return text.rstrip(". ")


def _named(names: Sequence[str]) -> str:
    return _listed(sorted(names)) if len(names) <= NAMED_MAX else _counted(len(names))


def _listed(texts: Sequence[str]) -> str:
    return texts[0] if len(texts) == 1 else f"{', '.join(texts[:-1])} and {texts[-1]}"


def _counted(count: int) -> str:
    return "1 host" if count == 1 else f"{count} hosts"


def _does(count: int) -> str:
    return "does" if count == 1 else "do"


def _has(count: int) -> str:
    return "has" if count == 1 else "have"
