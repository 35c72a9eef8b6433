"""The one count of the fleet's programs, which `status`, `set`, `flag`, the web UI and the metrics show.

Each member counts its connected programs, and reports them when it is polled. A missing program may return to any
member, so members share the streams of such programs, and each node counts the missing ones in its own table. A program
on a member's own host is not shared: that member reports it, also while it is missing.

A member that starts after another has failed gets no copy of that one's streams. Until those are forgotten, it takes
the count of missing remote programs from a member that has been up for longer, the *witness*.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain, islice, starmap
from math import inf
from typing import TYPE_CHECKING, Final, NamedTuple

from onevalue.common.membership.members import Status
from onevalue.common.monitoring.problems import NAMED_MAX, Problem
from onevalue.health.fleet import Fleet, LastResponse
from onevalue.health.hosts import Hosts, is_ours
from onevalue.health.node_status import SharedLosses, SharedTable
from onevalue.health.programs.applications import (
    ENDED,
    FROZEN,
    NOT_CONFIRMED,
    ApplicationRow,
    Lacking,
    Unshared,
    application_rows,
    lacking_row,
    summed,
)
from onevalue.health.programs.missing_report import (
    losses_of,
    problems_of,
    proxy_warning,
    reason_for,
    reported_problems,
    tally_of,
)
from onevalue.programs.dismissals import Alarm
from onevalue.programs.missing import Missing, MissingPrograms, possibly_cut_off
from onevalue.programs.registry import FROZEN_AFTER_S, Programs
from onevalue.programs.reports.exec_results import failure_clause
from onevalue.programs.streams.changes import ChangeLog, Changes
from onevalue.programs.streams.copies import Copies, Copy
from onevalue.programs.streams.records import REMEMBERED_S, Ending, Stream
from onevalue.programs.streams.unconfirmed import unconfirmed_problem
from onevalue.programs.tally import Tally
from onevalue.store.store import Store

if TYPE_CHECKING:
    from onevalue.common.membership.interface import IMembership

SHARING_MEMBERS_MAX: Final = 16
"""Each member sends its changes to every other, so larger clusters share nothing. Only present members count."""

DISCONNECTED_SHOWN_S: Final = 300.0
LISTED_MAX: Final = 100  # Further applications, and further programs that lack the value, are only counted.
REPORTED_MAX: Final = 16  # more rows never fit in a status response
JUST_RESPONDED_S: Final = 2.0  # while others write, even a host that responds is seldom known to be in sync

SAMPLED: Final = "only a sample of the hosts is counted"


class _Witness(NamedTuple):
    name: str
    losses: SharedLosses


class ProgramCount:
    """Combines this node's programs, the responses of other members, and the copies of their streams.

    Args:
        is_on_loopback: as in `MissingPrograms`.

    Attributes:
        shared: the changes that other members need.
        peers: the members that get them now.
        is_sharing: whether the cluster is small enough for that.
    """

    def __init__(
        self,
        seconds: Callable[[], float],
        store: Store,
        programs: Programs,
        membership: IMembership,
        fleet: Fleet,
        *,
        is_on_loopback: bool,
    ) -> None:
        self._started_s = seconds()
        self._missing = MissingPrograms(programs, self._started_s, is_on_loopback=is_on_loopback)
        self.shared = ChangeLog(store.host, programs, self._missing.can_move)
        self.peers: list[str] = []
        self._seconds = seconds
        self._store = store
        self._programs = programs
        self._membership = membership
        self._fleet = fleet
        self._copies = Copies(programs.table)
        self.is_sharing = True
        self._members_changed()
        membership.observe_members(self._members_changed)
        fleet.responded.connect(self._responded)

    # Sharing ----------------------------------------------------------------------------------------------------------

    def _is_shared(self, stream: Stream) -> bool:
        return self.is_sharing and self._missing.can_move(stream)

    def _members_changed(self) -> None:
        members = self._membership.members()
        ours = (member for member in members if is_ours(member) and member.is_present)
        few = list(islice(ours, SHARING_MEMBERS_MAX + 1))
        self.is_sharing = len(few) <= SHARING_MEMBERS_MAX
        if not self.is_sharing:
            self.peers = []
            if self._copies.by_member:
                self._copies.clear(but=self._store.host)
            return
        known = self._missing.member_addresses
        addresses = {name: address for name, address in known.items() if name in self._copies.by_member}
        self._missing.member_addresses = addresses | {member.name: member.address for member in few}
        self.peers = [member.name for member in few if member.name != self._store.host]
        for name in self._copies.by_member.keys() - set(self.peers):
            self._lose(name)

    def _lose(self, name: str) -> None:
        has_left = any(member.name == name and member.status is Status.LEFT for member in self._membership.members())
        self._copies.lose(name, Ending.STOPPED if has_left else Ending.FAILED)

    def _responded(self, name: str, response: LastResponse) -> None:
        """Notice a member that restarted too quickly to be declared down, and has no streams to share."""
        copy = self._copies.by_member.get(name)
        table = response.status.table
        if copy is not None and response.at > copy.seen_s and (table is None or table.run != copy.run):
            self._copies.lose(name, Ending.FAILED)

    def receive(self, changes: Changes) -> int | None:
        """Apply another member's changes. Return the revision from which it must continue, or None to refuse them."""
        if changes.member in self.peers:
            return self._copies.apply(changes, self._seconds())
        copy = self._copies.by_member.get(changes.member)
        if copy is None or copy.run != changes.run or not changes.is_last:
            return None
        return self._copies.apply_farewell(changes, self._seconds())

    def last_seen_s(self, member: str) -> float:
        """Return when the member last sent its changes."""
        copy = self._copies.by_member.get(member)
        return -inf if copy is None else copy.seen_s

    @property
    def shared_table(self) -> SharedTable | None:
        if not self.is_sharing or not self.shared:
            return None
        return SharedTable(self._programs.run, self.shared.loss_revision)

    def shared_losses(self) -> SharedLosses | None:
        now = self._seconds()
        return losses_of(self._shared_missing(), now, now - self._started_s)

    def _shared_missing(self) -> list[Missing]:
        return [program for program in self.missing() if self._is_shared(program.stream)]

    def _witness(self, known: int) -> _Witness | None:
        """Return the longer-running member that knows of the most missing remote programs, if more than `known`."""
        uptime_s = self._seconds() - self._started_s
        if not self.is_sharing or uptime_s >= REMEMBERED_S:
            return None
        witnesses = []
        for name, response in self._fleet.program_responses().items():
            losses = response.status.losses
            if losses is None or losses.missing <= known or losses.uptime_s <= uptime_s:
                continue
            if response.status.tag != self._store.current.tag:
                losses = losses._replace(missing_have=0)
            witnesses.append(_Witness(name, losses))
        return max(witnesses, key=lambda witness: witness.losses.missing, default=None)

    # Counts -----------------------------------------------------------------------------------------------------------

    def missing(self) -> list[Missing]:
        """Return the missing programs that this node knows of."""
        now = self._seconds()
        self._copies.expire(now)
        return self._missing.find(self._store.current.tag, now, is_sharing=self.is_sharing)

    def _disconnected(self) -> list[Stream]:
        now = self._seconds()
        streams = self._programs.table.exited(now, DISCONNECTED_SHOWN_S)
        for stream, _ in self._programs.table.unreplaced(now):
            is_recent = now - stream.ended_s < DISCONNECTED_SHOWN_S
            if is_recent and stream.ending is Ending.CLOSED and stream.is_dismissed:
                streams.append(stream)
        return streams

    def own(self) -> Tally:
        """Count the programs that this node reports when it is polled."""
        now = self._seconds()
        disconnected = [stream.member for stream in self._disconnected()].count(self._store.host)
        unshared = [program for program in self.missing() if not self._is_shared(program.stream)]
        return replace(self._programs.tally(), disconnected=disconnected) + tally_of(unshared, now)

    def total(self) -> Tally:
        """Count the programs of the whole fleet, or of its sample."""
        shared = tally_of(self._shared_missing(), self._seconds())
        if witness := self._witness(shared.missing):
            losses = witness.losses
            shared = Tally(missing=losses.missing, missing_have=losses.missing_have, unseen=losses.unseen)
        return sum(self._by_member().values(), shared + self.own())

    def _by_member(self) -> dict[str, Tally]:
        """Count the programs of the other members that are up."""
        responses = self._fleet.program_responses()
        tallies = {}
        for name, response in responses.items():
            tallies[name] = response.status.programs
            # Only an equal tag proves that a member has this node's writes. A higher generation may lack them.
            if response.status.tag != self._store.current.tag:
                tallies[name] = replace(tallies[name], have=0, missing_have=0)
        for name, copy in self._copies.by_member.items():
            if len(copy.open) <= tallies.get(name, Tally()).connected:
                continue
            if name not in responses or responses[name].at < copy.seen_s:
                tallies[name] = Tally(connected=len(copy.open), have=len(copy.open) - len(self._behind_in(copy)))
            elif _lacks_a_loss(copy, responses[name].status.table):
                # The response has dropped a program that the copy does not list as missing yet.
                tallies[name] = replace(tallies[name], connected=len(copy.open))
        for name, tally in tallies.items():
            if moved := self._moved_from(name, tally):
                tallies[name] = replace(tally, connected=tally.connected - len(moved))
        return tallies

    def _moved_from(self, member: str, tally: Tally) -> set[Stream]:
        """Return a member's open streams whose programs have connected elsewhere since its last sign of life.

        A dead member counts as up for some seconds, and its programs would seem to lack a kill switch that they have.
        """
        copy = self._copies.by_member.get(member)
        if copy is None or tally.have:  # it has the last write, so do not read its thousands of streams
            return set()
        response = self._fleet.program_responses().get(member)
        if response is not None and response.status.programs.connected < len(copy.open) and response.at >= copy.seen_s:
            return set()  # the response may already omit them
        last_seen_s = copy.seen_s if response is None else max(copy.seen_s, response.at)
        moved = set()
        for stream in copy.open.values():
            successor = self._programs.table.successor_of(stream)
            if successor is not None and successor.ending is None and successor.began_s > last_seen_s:
                moved.add(stream)
        return moved

    def _behind_in(self, copy: Copy) -> list[Stream]:
        current = self._store.current.tag
        return [stream for stream in copy.open.values() if copy.tag_of(stream) != current or stream.failure]

    def gaps(self, hosts: Hosts) -> list[str]:
        """Return a clause for each reason why programs may be uncounted. Poll the hosts first."""
        gaps = [self._programs.gap(), *(tally.gap for tally in self._by_member().values())]
        gaps = [gap for gap in gaps if gap]
        recently_left = [name for name, for_s in hosts.left.items() if for_s is not None and for_s < REMEMBERED_S]
        down = {*hosts.down, *hosts.absent, *recently_left}
        gaps += _clause(down, "{} is down", "{} are down")
        if hosts.never_seen:
            gaps.append("not all hosts have joined")
        gaps += _clause(self._unreported(hosts), "{} has not reported its programs", "{} have not reported theirs")
        if hosts.unasked:
            gaps.append(SAMPLED)
        return list(dict.fromkeys(gaps))[: 2 * NAMED_MAX]

    def _unreported(self, hosts: Hosts) -> set[str]:
        responses = self._fleet.program_responses()
        now = self._seconds()
        just_responded = {name for name, response in responses.items() if now - response.at < JUST_RESPONDED_S}
        names = {*hosts.silent, *hosts.suspect} - just_responded
        if not hosts.unasked:
            names |= {member.name for member in self._fleet.up()} - responses.keys()
        for name, response in responses.items():
            if name in self.peers and not self._has_losses_of(name, response.status.table):
                names.add(name)
        return names - {self._store.host}

    def _has_losses_of(self, name: str, table: SharedTable | None) -> bool:
        copy = self._copies.by_member.get(name)
        return table is None or (copy is not None and copy.run == table.run and copy.revision >= table.loss_revision)

    # Lists ------------------------------------------------------------------------------------------------------------

    def applications(self) -> list[ApplicationRow]:
        """Return up to LISTED_MAX applications, from this node's table and the responses of the other members."""
        has_value = self._own_and_missing()
        tallies = self._by_member()
        for name, copy in self._copies.by_member.items():
            tally = tallies.get(name, Tally())
            moved = self._moved_from(name, tally)
            has_value |= {stream: True for stream in copy.open.values() if stream not in moved}
            has_value |= dict.fromkeys(self._behind_at(name, tally), False)
        rows = application_rows(has_value, has_value.__getitem__)
        for response in self._fleet.program_responses().values():
            is_in_sync = response.status.tag == self._store.current.tag
            for row in response.status.unshared.applications:
                rows.append(row if is_in_sync else row._replace(have=0))
        return summed(rows)[:LISTED_MAX]

    def unshared(self) -> Unshared:
        """List the programs that other members know only from this node's responses."""
        if self.is_sharing and (self._missing.is_on_loopback or not self._programs.table.has_local_streams()):
            return Unshared()  # without reading thousands of shared streams in each poll
        has_value = self._own_and_missing()
        streams = (stream for stream in has_value if not self._is_shared(stream))
        rows = application_rows(streams, has_value.__getitem__)
        lacking = chain(self._lacking_missing(), self._lacking_own(), self._lacking_disconnected())
        named = (lacking_row(stream, why) for stream, why in lacking if not self._is_shared(stream))
        return Unshared(rows[:REPORTED_MAX], list(islice(named, NAMED_MAX)))

    def _own_and_missing(self) -> dict[Stream, bool]:
        """Return whether each of those programs has the value."""
        has_value = {program.stream: program.lacking_s is None for program in self.missing()}
        for stream in self._programs.open:
            if stream.version is not None:
                has_value[stream] = stream.version is self._programs.version
        return has_value | dict.fromkeys(self._programs.scripts.unapplied(self._programs.version), False)

    def lacking(self) -> list[Lacking]:
        """Return up to LISTED_MAX programs that lack the value, the missing ones first."""
        return list(islice(self._all_lacking(), LISTED_MAX))

    def _all_lacking(self) -> Iterator[Lacking]:
        yield from starmap(lacking_row, self._lacking_missing())
        yield from self._lacking_at_witness()
        yield from starmap(lacking_row, self._lacking_own())
        responses = self._fleet.program_responses()
        for name, tally in self._by_member().items():
            reported = responses[name].status.unshared.lacking if name in responses else ()
            yield from self._lacking_at(name, tally, reported)
        yield from starmap(lacking_row, self._lacking_disconnected())

    def _lacking_missing(self) -> Iterator[tuple[Stream, str]]:
        for program in self.missing():
            if program.lacking_s is not None:
                yield program.stream, reason_for(program, self._seconds())

    def _lacking_own(self) -> Iterator[tuple[Stream, str]]:
        for _, stream in self._programs.behind():
            yield stream, FROZEN if self._programs.is_frozen(stream) else NOT_CONFIRMED
        scripts = self._programs.scripts
        for stream in scripts.unapplied(self._programs.version):
            yield stream, NOT_CONFIRMED if scripts.is_running(stream) else failure_clause(stream)

    def _lacking_disconnected(self) -> Iterator[tuple[Stream, str]]:
        current = self._store.current.tag
        for stream in self._disconnected():
            if stream.tag != current:
                yield stream, ENDED

    def _lacking_at_witness(self) -> Iterator[Lacking]:
        known = tally_of(self._shared_missing(), self._seconds())
        witness = self._witness(known.missing)
        if witness is None:
            return
        count = witness.losses.missing - witness.losses.missing_have - known.missing_lack
        if count > 0:
            why = f"{count} missing; to list them, run on {witness.name}: onevalue status --all"
            yield Lacking("", witness.name, witness.name, why)

    def _behind_at(self, member: str, tally: Tally) -> list[Stream]:
        copy = self._copies.by_member.get(member)
        if copy is None or tally.have == tally.connected:
            return []
        moved = self._moved_from(member, tally)
        return [stream for stream in self._behind_in(copy) if stream not in moved]

    def _is_frozen(self, copied: Stream) -> bool:
        tag = self._copies.by_member[copied.member].behind.get(copied.id, "")
        since_s = self._programs.superseded_s(tag)
        return copied.is_frozen or (since_s is not None and self._seconds() - since_s >= FROZEN_AFTER_S)

    def _lacking_at(self, member: str, tally: Tally, reported: Sequence[Lacking]) -> Iterator[Lacking]:
        """Yield another member's programs. Its response names only a few of those that it does not share."""
        behind = self._behind_at(member, tally)
        for stream in behind:
            why = failure_clause(stream) if stream.failure else NOT_CONFIRMED
            yield lacking_row(stream, FROZEN if tally.overdue and self._is_frozen(stream) else why)
        yield from reported
        count = tally.total - tally.total_have - len(behind) - len(reported)
        if count > 0:
            yield Lacking("", member, member, f"{count} there; to list them, run on {member}: onevalue status --all")

    # Alarms -----------------------------------------------------------------------------------------------------------

    def alarms(self) -> Iterator[Alarm]:
        """Yield the missing programs, even before their alarm."""
        for program in self.missing():
            yield Alarm(program.stream.application, partial(self._dismiss, program.stream))

    def _dismiss(self, stream: Stream) -> None:
        if stream.ending is Ending.CLOSED:
            stream.is_dismissed = True  # for rollouts and crash loops, it stays an exit
        else:
            self._programs.table.set_ending(stream, Ending.DISMISSED, stream.ended_s, stream.tag)
        if stream.member == self._store.host:
            self._programs.amend(stream)

    def advisories(self) -> Iterator[Problem]:
        if suspects := possibly_cut_off(self.missing(), self._programs.table):
            yield proxy_warning(suspects, is_shared=all(self._is_shared(program.stream) for program in suspects))

    def problems(self) -> list[Problem]:
        """Return the problems of missing and unconfirmed programs. One that is `here` is reported to other hosts."""
        seen_by_all = []
        only_here = []
        for program in self.missing():
            if self._is_only_here(program.stream):
                only_here.append(program)
            else:
                seen_by_all.append(program)
        now = self._seconds()
        problems = problems_of(seen_by_all, now, here=False)
        if not problems and (witness := self._witness(len(self._shared_missing()))):
            problems = reported_problems(witness.name, witness.losses)
        problems += problems_of(only_here, now, here=True)
        if streams := self._programs.table.unconfirmed.retrying(now):
            problems.append(unconfirmed_problem(streams, here=any(map(self._is_only_here, streams))))
        return problems

    def _is_only_here(self, stream: Stream) -> bool:
        is_alone = not self.peers and stream.member == self._store.host
        return is_alone or not self._is_shared(stream)


def _lacks_a_loss(copy: Copy, table: SharedTable | None) -> bool:
    return table is not None and copy.run == table.run and copy.revision < table.loss_revision


def _clause(names: set[str], one: str, many: str) -> list[str]:
    if not names:
        return []
    if len(names) == 1:
        return [one.format(*names)]
    return [many.format(", ".join(sorted(names)) if len(names) <= NAMED_MAX else f"{len(names)} hosts")]
