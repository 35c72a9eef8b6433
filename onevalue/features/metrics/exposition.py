"""Collect a node's metrics on each scrape, and render them in the Prometheus exposition format.

`routes` imports this module lazily, so that nodes that are never scraped do not load prometheus_client.
"""

import time
from collections.abc import Iterable, Iterator, Mapping, Sequence

from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.exposition import choose_encoder
from prometheus_client.registry import Collector

from onevalue.common.membership.interface import EngineFigures
from onevalue.common.membership.members import count_by_status
from onevalue.common.monitoring.metrics import ClientFigures, Histogram, LagFigures
from onevalue.common.security.expiry import earliest_by_kind
from onevalue.features.metrics.arrivals import Arrivals
from onevalue.programs.missing import possibly_cut_off
from onevalue.programs.reports.records import fails_on
from onevalue.store.state import State, context_of
from onevalue.store.store import Source
from onevalue.web.context import Context
from onevalue.web.counters import Served, Traffic
from onevalue.web.extension import Extension, HttpParts

MALFORMED = ("malformed", "serf_malformed", "mislabelled", "undecipherable", "events_malformed")
"""Counters of unreadable messages. Each is a `kind` of `onevalue_malformed_total`."""

PROBING = {
    "suspicions": "Members that this node began to suspect.",
    "refutations": "Suspicions of this node that it refuted.",
    "probes": "Probes of other members.",
    "probes_failed": "Probes that got no ack.",
}
"""Failure detector counters, each exported as its own metric, with help text."""

DEDICATED = (*MALFORMED, *PROBING)
"""Counters that have a metric of their own. All others are `event` labels of `onevalue_gossip_events_total`."""

ZERO_WHEN_OFF = {"onevalue_voters_silent": ("Voters of a strict cluster that are not responding.", 0.0)}
"""Metrics that are exported even if their feature is disabled."""

Family = GaugeMetricFamily | CounterMetricFamily


class Exposition(Collector):
    def __init__(self, context: Context, http: HttpParts, arrivals: Arrivals) -> None:
        self._context = context
        self._http = http
        self._arrivals = arrivals
        self._families: Sequence[Metric] = ()
        self._registry = CollectorRegistry(auto_describe=False)
        self._registry.register(self)
        OwnProcess(registry=self._registry)

    def snapshot(self) -> None:
        """Take a snapshot of all metrics. Must be called in the reactor thread."""
        self._families = [*self._current()]

    def text(self, accept: str) -> tuple[bytes, str]:
        """Return the body and content type for this Accept header. May be called in any thread."""
        try:
            encode, content_type = choose_encoder(accept)
        except TypeError:  # the header has a version that is not a number
            encode, content_type = choose_encoder("")
        return encode(self._registry), content_type

    def collect(self) -> Sequence[Metric]:
        """Return the last snapshot. The registry calls this while rendering."""
        return self._families

    def _current(self) -> Iterator[Metric]:
        context = self._context
        figures = context.membership.figures()
        yield from _value(context, self._http.last_change.state)
        yield from _writes(context, self._arrivals)
        yield from _members(context, figures)
        yield from _expiries(context)
        yield from _packets(figures)
        yield from _events(context, figures)
        yield from _journal(context)
        yield from _reactor(context.lag())
        yield from _http(self._http.traffic, self._http.served)
        yield from _features(self._http.extensions)


class OwnProcess(ProcessCollector):
    """Process metrics that work without /proc/stat, as under systemd's ProcSubset=pid.

    Without that file, prometheus_client's collector cannot find the boot time and exports nothing.
    """

    def _boot_time(self) -> float:
        if not hasattr(time, "CLOCK_BOOTTIME"):
            raise OSError("only Linux has this clock")  # other systems also lack /proc, so there are no process metrics
        return time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)


def _value(context: Context, changed: State) -> Iterator[Metric]:
    state = context.store.current
    info = GaugeMetricFamily("onevalue_info", "Name and version of this node.", labels=["name", "version"])
    yield _rows(info, [([context.name, context.version], 1)])
    yield _gauge("onevalue_value_generation", "The generation of the value that this node holds.", state.generation)
    if state.time:  # 0 for the initial value, and for the original Go program, which sends no time
        meaning = "When the value was written, by the clock of the node that wrote it."
        yield _gauge("onevalue_value_written_timestamp_seconds", meaning, state.time)
    if changed.time:
        meaning = "When a write last changed the value, by the clock of the node that accepted it."
        yield _gauge("onevalue_value_changed_timestamp_seconds", meaning, changed.time)
    yield _gauge("onevalue_value_size_bytes", "Size of the value as JSON.", len(state.text))
    if isinstance(state.value, int | float):
        yield _gauge("onevalue_value_number", "The value, if it is a number, true or false.", state.value)
    fails = fails_on(state, context.name, context.applied.report)
    yield _gauge("onevalue_applied_failed", "1 if a local program failed to apply the current value.", fails)
    yield _gauge("onevalue_ready", "1 if this node accepts writes.", context.writer.not_ready is None)
    missed = context.health.missed() is not None
    yield _gauge("onevalue_value_missed", "1 if this node knows of a newer value but cannot fetch it.", missed)
    lost = len(context_of(state).conflicts) + len(context_of(state).possibly_lost)
    yield _gauge(
        "onevalue_changes_lost", "Unresolved conflicts, plus merges that may have lost unlisted changes.", lost
    )
    yield _gauge("onevalue_learning", "1 during this node's initial sync.", context.replicator.learning)


def _writes(context: Context, arrivals: Arrivals) -> Iterator[Metric]:
    meaning = (
        "Writes at this node, by result: acknowledged, conflict (412), forbidden (403), schema (422), not_ready,"
        " not_durable (503), in_doubt (504) or exhausted (409)."
    )
    yield _counters("onevalue_writes", meaning, "result", context.writer.results)
    merges = {source.value: count for source, count in arrivals.merges.items() if source is not Source.SET}
    yield _counters("onevalue_merges", "States accepted from other nodes, by source.", "source", merges)
    meaning = (
        "Time from a write at another node to its arrival here, by the wall clocks of the two hosts."
        " Excludes the states that this node receives as it joins."
    )
    yield _histogram("onevalue_spread_seconds", meaning, arrivals.delays)


def _expiries(context: Context) -> Iterator[Metric]:
    expiries = context.health.expiries()
    earliest = earliest_by_kind(expiries)
    meaning = "The earliest expiry of this node's certificates, and of its connected programs' tokens."
    times = GaugeMetricFamily("onevalue_expiry_timestamp_seconds", meaning, labels=["kind"])
    yield _rows(times, (([kind], expiry.expires) for kind, expiry in earliest.items()))
    near = {expiry.kind for expiry in expiries if expiry.is_near(context.wall_clock())}
    warnings = GaugeMetricFamily("onevalue_expiry_near", "1 if a certificate or token expires soon.", labels=["kind"])
    yield _rows(warnings, (([kind], kind in near) for kind in ("certificate", "token")))


def _members(context: Context, figures: EngineFigures) -> Iterator[Metric]:
    membership = context.membership
    members = membership.members()
    statuses = GaugeMetricFamily("onevalue_members", "Known members by status, this node included.", labels=["status"])
    yield _rows(statuses, (([status.value], count) for status, count in count_by_status(members).items()))
    health = context.health.health()
    yield _gauge("onevalue_hosts_expected", "Hosts that are expected to be up.", health.hosts.count)
    yield _gauge("onevalue_hosts_up", "Expected hosts that are up.", health.hosts.up)
    problems = GaugeMetricFamily(
        "onevalue_troubles", "Known health problems, on this host or elsewhere.", labels=["where"]
    )
    certain = [problem for problem in health.problems if not problem.is_guess]
    here = sum(problem.here for problem in certain)
    yield _rows(problems, [(["here"], here), (["elsewhere"], len(certain) - here)])
    tally = context.program_count.own()
    yield _gauge("onevalue_programs", "Programs that confirm the values that this node streams.", tally.connected)
    overdue = len(context.programs.overdue())
    yield _gauge("onevalue_programs_overdue", "Programs that have not confirmed a change for 5 s.", overdue)
    yield _gauge("onevalue_programs_disconnected", "Programs that left in the last 5 minutes.", tally.disconnected)
    missing = context.program_count.missing()
    yield _gauge("onevalue_programs_missing", "Programs that lost their streams, and have not returned.", len(missing))
    yield _gauge(
        "onevalue_programs_missing_overdue",
        "Missing programs that probably still run, and have lacked a write for 30 s.",
        sum(program.is_alarming for program in missing),
    )
    yield _gauge(
        "onevalue_programs_possibly_cut_off",
        "Programs that disconnected together, because they were stopped or their proxy failed.",
        len(possibly_cut_off(missing, context.programs.table)),
    )
    known, unknown = context.programs.refusals.alarming()
    meaning = "Programs that this node keeps refusing for their tokens, one per name and host."
    refused = GaugeMetricFamily("onevalue_programs_refused", meaning, labels=["kind"])
    yield _rows(refused, [(["known"], len(known)), (["unknown"], len(unknown))])
    suspects = sum(member.suspect for member in members)
    yield _gauge("onevalue_members_suspect", "Members that are alive, but suspected to have failed.", suspects)
    lost = len(membership.lost())
    yield _gauge("onevalue_members_lost", "Members that failed long ago, which this node still tries to reach.", lost)
    isolated = context.health.isolated() is not None
    yield _gauge("onevalue_isolated", "1 if this node has lost contact with all of its peers.", isolated)
    contact_s = membership.last_contact_s()
    if contact_s is not None:
        yield _gauge("onevalue_last_contact_seconds", "Time since the last contact with any peer.", contact_s)
    if figures.agent_connected is not None:
        connected = figures.agent_connected
        yield _gauge("onevalue_agent_connected", "1 if this node is connected to its Serf agent.", connected)
    if figures.health_score is not None:
        yield _gauge("onevalue_health_score", "Lifeguard's local health score; 0 is healthy.", figures.health_score)
    for name, meaning in PROBING.items():
        if name in figures.counters:
            yield CounterMetricFamily(f"onevalue_{name}", meaning, figures.counters[name])
    if figures.round_trips is not None:
        yield _histogram("onevalue_probe_rtt_seconds", "Time from a direct ping to its ack.", figures.round_trips)


def _packets(figures: EngineFigures) -> Iterator[Metric]:
    labels = ["direction", "kind"]
    packets = CounterMetricFamily("onevalue_packets", "UDP packets, by the kind of their first message.", labels=labels)
    yield _rows(packets, (([direction, kind], count) for direction, kind, count, _ in figures.packets))
    octets = CounterMetricFamily(
        "onevalue_packet_bytes", "Bytes of UDP payload, by the kind of the first message.", labels=labels
    )
    yield _rows(octets, (([direction, kind], size) for direction, kind, _, size in figures.packets))
    queues = GaugeMetricFamily("onevalue_queue_length", "Messages queued for gossip.", labels=["queue"])
    yield _rows(queues, (([queue], length) for queue, length in figures.queues.items()))


def _events(context: Context, figures: EngineFigures) -> Iterator[Metric]:
    replicator = context.replicator.counters
    counters = {**figures.counters, **replicator}
    malformed = {kind: counters[kind] for kind in MALFORMED if kind in counters}
    yield _counters("onevalue_malformed", "Messages that could not be read, by kind.", "kind", malformed)
    for name, kind, events in (("gossip", "gossip", figures.counters), ("exchange", "replication", replicator)):
        others = {event: count for event, count in events.items() if event not in DEDICATED}
        yield _counters(f"onevalue_{name}_events", f"Other {kind} events.", "event", others)


def _journal(context: Context) -> Iterator[Metric]:
    status = context.journal.status()
    if status["kind"] == "none":
        return
    yield _gauge("onevalue_journal_healthy", "1 if the last transaction succeeded.", context.journal.problem is None)
    behind = bool(status["behind"])
    yield _gauge("onevalue_journal_behind", "1 if some states from other nodes are not on disk yet.", behind)
    yield _gauge("onevalue_journal_waiting", "Writes waiting for a transaction.", _number(status["waiting"]))
    yield CounterMetricFamily("onevalue_journal_failures", "Transactions that failed.", _number(status["failures"]))
    times = context.journal.commit_times
    yield _histogram("onevalue_journal_commit_seconds", "Duration of successful transactions.", times)


def _reactor(lag: LagFigures) -> Iterator[Metric]:
    yield _histogram("onevalue_reactor_lag_seconds", "Event loop lag, sampled twice a second.", lag.lags)
    yield _gauge("onevalue_reactor_lag_max_seconds", "Maximum lag in the last minute.", lag.lag_max_s)
    yield CounterMetricFamily("onevalue_reactor_stalls", "Event loop stalls of 0.25 s or more.", lag.stalls)


def _http(traffic: Traffic, served: Served) -> Iterator[Metric]:
    labels = ["method", "route", "code"]
    meaning = "Responses, excluding cache hits. The route is none if the request was refused before routing."
    responses = CounterMetricFamily("onevalue_http_requests", meaning, labels=labels)
    yield _rows(responses, (([method, route, str(code)], count) for method, route, code, count in served.rows()))
    for name, count, meaning in (
        ("requests_remembered", traffic.requests_remembered, "Reads served from the response cache."),
        ("requests_refused", traffic.requests_refused, "Requests rejected as malformed, too large or too slow."),
        ("requests_expired", traffic.requests_expired, "Requests rejected for not completing in time."),
        ("requests_denied", traffic.requests_denied, "Requests denied with 401, 403 or 421 before routing."),
        ("errors", traffic.errors, "Unexpected errors; see the log."),
        ("connections_refused", traffic.connections_refused, "Connections rejected at the connection limit."),
        ("watchers_refused", traffic.watchers_refused, "Rejected streams and long polls."),
    ):
        yield CounterMetricFamily(f"onevalue_http_{name}", meaning, count)
    yield _gauge("onevalue_http_connections", "Open connections.", traffic.connections)
    yield _gauge("onevalue_http_connections_max", "Maximum number of open connections.", traffic.connections_max)
    yield _gauge("onevalue_http_watchers", "Open streams and long polls.", traffic.watchers)
    yield _gauge("onevalue_http_watchers_max", "Maximum number of streams and long polls.", traffic.watchers_max)


def _features(features: Iterable[Extension]) -> Iterator[Metric]:
    gauges = dict(ZERO_WHEN_OFF)
    for feature in features:
        gauges |= feature.gauges()
        if feature.clients is not None:
            yield from _clients(feature.clients())
    for name, (meaning, value) in gauges.items():
        yield _gauge(name, meaning, value)


def _clients(figures: ClientFigures) -> Iterator[Metric]:
    server = figures.server
    meaning = figures.meaning
    yield _gauge(f"onevalue_{server}_clients", f"Connected clients of {meaning}.", figures.clients)
    yield _gauge(f"onevalue_{server}_clients_max", f"Maximum number of clients of {meaning}.", figures.clients_max)
    yield _counters(f"onevalue_{server}_requests", "Requests by command.", "command", figures.requests)
    yield _counters(f"onevalue_{server}_events", f"Other events of {meaning}.", "event", figures.events)


def _counters(name: str, meaning: str, label: str, counts: Mapping[str, int]) -> Metric:
    return _rows(CounterMetricFamily(name, meaning, labels=[label]), (([key], count) for key, count in counts.items()))


def _gauge(name: str, meaning: str, value: float) -> Metric:
    return GaugeMetricFamily(name, meaning, float(value))


def _rows(family: Family, rows: Iterable[tuple[Sequence[str], float]]) -> Metric:
    for labels, count in rows:
        family.add_metric(labels, count)
    return family


def _histogram(name: str, meaning: str, histogram: Histogram) -> Metric:
    bounds = [*map(repr, histogram.bounds), "+Inf"]
    buckets = list(zip(bounds, map(float, histogram.cumulative), strict=True))
    return HistogramMetricFamily(name, meaning, buckets=buckets, sum_value=histogram.sum)


def _number(value: object) -> int:
    return value if isinstance(value, int) else 0
