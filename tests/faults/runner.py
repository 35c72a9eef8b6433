"""Inject one fault, write a kill switch, and compare what happens with the fault's row."""

import threading
import time

from tests.conformance.document import CHECKOUT
from tests.conformance.world import require
from tests.faults.deployment import program_name
from tests.faults.outcomes import Alarm, Observation
from tests.lab.alert_rules import would_fire

OUTCOME_TIME_MAX_S = 60
SETTLED_S = 10  # the last part of that time, throughout which the outcomes must hold
STEADY_S = 4
POLL_S = 2

TIMED_WATCH_S = 20
"""The least time for which a timed row is watched. By then programs have left a failed node, and may have gone back."""

STARTING = threading.Semaphore(3)


def run(fault, site, readers):
    """Return what differs from the row, and the time that a typed switch took to reach the last program."""
    with STARTING:
        _prepare(fault, site, readers)
    if fault.inject:
        fault.inject(site)
    if fault.switch:
        return _type_switch(fault, site)
    site.write("PATCH", {"shop": {"checkout": False}})
    return _require_lasting_outcomes(fault, site), None


def _type_switch(fault, site):
    time.sleep(fault.switch_after_s)
    typed_s = time.monotonic()
    fault.switch(site)
    if mismatches := _await_outcomes(fault, site):
        return mismatches, None
    timed = [reader for reader in site.readers if reader.name in fault.timed]
    if mismatches := [f"{reader.name}: the switch went back" for reader in timed if _has_gone_back(reader, typed_s)]:
        return mismatches, None
    delivery_s = max(reader.history[-1][0] for reader in timed) - typed_s
    if delivery_s > fault.delivery_time_max_s:
        return [f"the switch took {delivery_s:.1f} s"], delivery_s
    if fault.afterwards:
        fault.afterwards(site)
    return [], delivery_s


def _await_outcomes(fault, site):
    end_s = time.monotonic() + OUTCOME_TIME_MAX_S
    time.sleep(TIMED_WATCH_S)
    while (mismatches := _compare(fault, site)) and time.monotonic() < end_s:
        time.sleep(POLL_S)
    return mismatches


def _require_lasting_outcomes(fault, site):
    end_s = time.monotonic() + OUTCOME_TIME_MAX_S
    time.sleep(OUTCOME_TIME_MAX_S - SETTLED_S)
    while True:
        is_over = time.monotonic() >= end_s
        if mismatches := _compare(fault, site):
            return mismatches
        if is_over:
            return list(_silent_alerts(fault, site))
        time.sleep(POLL_S)


def _compare(fault, site):
    """Return how the readers and the nodes differ from the row, and then what `status` says."""
    status = site.status()
    mismatches = list(_mismatches(fault, site, status))
    if not mismatches:
        return []
    return [*mismatches, *(f"`status` says: {line}" for line in status.problems + status.warnings)]


def _prepare(fault, site, readers):
    if fault.mount:
        fault.mount(site)
    site.start_nodes(has_proxy=fault.has_proxy)
    if fault.has_all_urls:
        site.use_all_urls()
    if fault.before:
        fault.before(site)
    site.start_readers(readers)
    if fault.inject:
        for reader in site.readers:
            require(reader.has_flags, f"{reader} has its flags")
    site.balancer.admit_all()
    if fault.inject:
        require(site.balancer.has_admitted_all, "the balancer uses all nodes")


def _mismatches(fault, site, status):
    for reader in site.readers:
        outcome = fault.outcome_of(reader.name)
        seen = Observation(program_name(reader.name), _has_switch(reader), status)
        if mismatch := outcome.mismatch(seen):
            yield f"{reader.name}: expected {outcome.word!r}, but {mismatch}"
    for node in site.nodes:
        if node.name in fault.healthy_nodes and node.state()["value"]["shop"]["checkout"] is not False:
            yield f"{node.name}: the node is healthy, but lacks the switch"
    if not (status.passes or fault.may_fail_check or _alerts_of(fault, site)):
        yield "the check fails, although no outcome is an alarm"


def _has_switch(reader):
    """Return whether it has read the switch as off for some time. A tab that polls a stale node alternates."""
    if not reader.reads({CHECKOUT: "0"}):
        return False
    changed_s, _ = reader.history[-1]
    return time.monotonic() - changed_s >= STEADY_S


def _has_gone_back(reader, typed_s):
    are_off = [results[CHECKOUT] == "0" for changed_s, results in reader.history if changed_s > typed_s]
    return are_off != sorted(are_off)


def _alerts_of(fault, site):
    outcomes = [fault.outcome_of(reader.name) for reader in site.readers]
    return {outcome.alert for outcome in outcomes if isinstance(outcome, Alarm)}


def _silent_alerts(fault, site):
    for alert in _alerts_of(fault, site):
        if not would_fire(alert, site.nodes, site.directory):
            yield f"{alert} does not fire"
