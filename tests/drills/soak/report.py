"""The figures of a run, as Markdown tables."""

from collections import Counter
from dataclasses import dataclass, field
from itertools import pairwise
from math import ceil
from statistics import median

from onevalue.store.crdt.causal import WRITERS_MAX
from tests.drills.soak.checker import Fate, explaining_fault, fates
from tests.drills.soak.document import is_switch
from tests.drills.soak.evidence import FaultKind, Language, Outcome, ReleaseKind

CALM_MARGIN_S = 3.0  # a write is calm if no fault is this close to it

SIMULTANEOUS_MS = 10


@dataclass(slots=True)
class Traffic:
    """What all nodes together sent during some periods."""

    size: int = 0
    duration_s: float = 0.0

    def add(self, size, duration_s):
        self.size += size
        self.duration_s += duration_s


@dataclass(slots=True)
class Measurements:
    """The lists have the resident memory of each node, beginning with the one that is never restarted."""

    start_mib: list[float] = field(default_factory=list)
    end_mib: list[float] = field(default_factory=list)
    calm: Traffic = field(default_factory=Traffic)
    whole: Traffic = field(default_factory=Traffic)


def tables(evidence, measured, predicted):
    parts = [_workload(evidence, measured), _spread_and_traffic(evidence, measured, predicted), _memory(measured)]
    return "\n\n".join(map(_markdown, parts))


def unfinished_releases(evidence):
    """Yield a line for each good rollout or ramp that did not finish, with the command's reason and the fault."""
    for release in evidence.releases:
        if release.status and not release.is_bad:
            fault = explaining_fault(release, evidence)
            cause = "no fault" if fault is None else f"{fault.kind.value}: {', '.join(sorted(fault.nodes))}"
            yield f"The {release.kind.value} of {release.key} did not finish ({cause}). {release.last_message}"


def spread_s(evidence, writes):
    """Return the time from each write's request until each program read it, unless the program skipped it.

    Switches are left out, because their values do not identify a write.
    """
    sent_s = {(write.key, write.value): write.sent_s for write in writes if not is_switch(write.key)}
    delays = []
    for program in evidence.programs:
        first_read_s = {(read.key, read.value): read.at_s for read in reversed(program.reads)}
        delays += [first_read_s[change] - sent_s[change] for change in sent_s.keys() & first_read_s.keys()]
    return delays


def _simultaneous_writes(evidence):
    acknowledged = [write for write in evidence.writes if write.is_acknowledged]
    found = set()
    for earlier, later in pairwise(sorted(acknowledged, key=lambda write: write.sent_s)):
        if earlier.node != later.node and later.sent_s - earlier.sent_s <= SIMULTANEOUS_MS / 1000:
            found |= {earlier, later}
    return found


def _workload(evidence, measured):
    outcomes = Counter(write.outcome for write in evidence.writes)
    acknowledged = Counter(fate for write, fate in fates(evidence).items() if write.is_acknowledged)
    faults = Counter(fault.kind for fault in evidence.faults)
    confirming = sum(receipt.confirms_all for receipt in evidence.receipts)
    languages = Counter(program.language for program in evidence.programs)
    polls = sum((tab.polls for tab in evidence.tabs), Counter())
    return [
        (f"{evidence.node_count} nodes for {measured.whole.duration_s / 60:.1f} minutes", "Count"),
        *((f"programs in {language.value}", languages[language]) for language in Language),
        (f"writers (a version vector holds {WRITERS_MAX})", evidence.writer_count),
        *((kind.value, faults[kind]) for kind in FaultKind),
        *((f"writes: {outcome.value}", outcomes[outcome]) for outcome in Outcome),
        (f"acknowledged writes within {SIMULTANEOUS_MS} ms of another node's", len(_simultaneous_writes(evidence))),
        *((f"acknowledged writes in the end: {fate.value}", acknowledged[fate]) for fate in Fate),
        *_releases(evidence),
        ("conflicts seen", len(evidence.conflicts)),
        ("possible losses seen", len(evidence.possible_losses)),
        ("changes that programs read", sum(len(program.reads) for program in evidence.programs)),
        ("polls of tabs: flags", polls[200]),
        ("polls of tabs: unchanged", polls[304]),
        ("polls of tabs: failed", polls.total() - polls[200] - polls[304]),
        ("receipts", len(evidence.receipts)),
        ("receipts that confirmed all connected programs", confirming),
    ]


def _releases(evidence):
    for kind in ReleaseKind:
        releases = [release for release in evidence.releases if release.kind is kind]
        good = [release.status for release in releases if not release.is_bad]
        yield f"good {kind.value}s: finished", good.count(0)
        yield f"good {kind.value}s: refused or rolled back", len(good) - good.count(0)
        yield f"{kind.value}s with a failing check", len(releases) - len(good)


def _spread_and_traffic(evidence, measured, predicted):
    calm_writes = [write for write in evidence.writes if _is_calm(write, evidence)]
    samples = (spread_s(evidence, calm_writes), predicted.spread_s, spread_s(evidence, evidence.writes))
    rates = (
        measured.calm.size / measured.calm.duration_s / evidence.node_count,
        predicted.bytes_per_node_s,
        measured.whole.size / measured.whole.duration_s / evidence.node_count,
    )
    return [
        ("", "Between faults", "Simulator, no faults", "Whole run"),
        ("spread: median, ms", *(_quantile_ms(delays, 0.5) for delays in samples)),
        ("spread: p99, ms", *(_quantile_ms(delays, 0.99) for delays in samples)),
        ("spread: maximum, ms", *(_quantile_ms(delays, 1.0) for delays in samples)),
        ("sent per node, bytes per second", *(f"{rate:,.0f}" for rate in rates)),
    ]


def _is_calm(write, evidence):
    from_s = write.sent_s - CALM_MARGIN_S
    until_s = write.sent_s + CALM_MARGIN_S
    return not any(fault.overlaps(from_s, until_s) for fault in evidence.faults)


def _quantile_ms(delays_s, share):
    if not delays_s:
        return "none"
    return f"{1000 * sorted(delays_s)[ceil(share * len(delays_s)) - 1]:,.1f}"


def _memory(measured):
    samples = (measured.start_mib, measured.end_mib)
    return [
        ("Resident memory per node, MiB", "Start", "End"),
        ("median", *(f"{median(sizes):.1f}" for sizes in samples)),
        ("maximum", *(f"{max(sizes):.1f}" for sizes in samples)),
        ("the node that is never restarted", *(f"{sizes[0]:.1f}" for sizes in samples)),
    ]


def _markdown(rows):
    lines = [f"| {' | '.join(map(str, row))} |" for row in rows]
    lines.insert(1, "|" + "---|" * len(rows[0]))
    return "\n".join(lines)
