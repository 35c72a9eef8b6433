"""Compare the propagation time of a tiny value and of one key of a large document (`onevalue simulate --document`)."""

from collections.abc import Callable
from dataclasses import dataclass
from math import inf
from random import Random
from statistics import median

from onevalue.document.values import Value, canonical
from onevalue.simulation.cluster import Cluster, known_to_all
from onevalue.simulation.network import LATENCIES, Link
from onevalue.simulation.planning import Plan

WRITES = 5
"""The number of writes of each kind. The time to reach the last node varies widely, so one sample is not enough."""

PAUSE_S = 1.0  # virtual seconds between the arrival of one write at the last node and the next write
SPREAD_TIME_MAX_S = 60.0  # virtual seconds after which a write counts as not having reached all nodes
STEP_S = 0.1  # virtual seconds between two checks whether a write has reached all nodes


@dataclass(frozen=True, slots=True)
class Comparison:
    """Median seconds from a write until the last node has it; None if it was not observed."""

    document_bytes: int
    tiny_s: float | None
    key_s: float | None


def flag_document(size: int) -> dict[str, Value]:
    """Return a document with feature flags and a `counter` key, of at most `size` bytes of JSON if possible."""

    def flag(number: int) -> Value:
        customers: list[Value] = [f"customer-{number:04}-{index}" for index in range(4)]
        return {
            "state": "ENABLED",
            "variants": {"on": True, "off": False},
            "defaultVariant": "off",
            "targeting": {"if": [{"in": [{"var": "customer"}, customers]}, "on", None]},
        }

    count = (size - len(canonical({"counter": 1000, "flags": {}}))) // (len(canonical({"flag-0000": flag(0)})) - 1)
    return {"counter": 0, "flags": {f"flag-{number:04}": flag(number) for number in range(count)}}


def compare(plan: Plan, size: int, progress: Callable[[float], None] = lambda _: None) -> Comparison:
    """Write tiny values, then a document of `size` bytes, then one key of it, each at a random node of one cluster.

    Only the nodes, network, seed and settings of the plan are used. `progress` is called with the virtual time.
    """
    cluster = Cluster(plan.seed, plan.nodes, Link(LATENCIES[plan.latency], loss=plan.loss), plan.settings)
    clock = cluster.clock
    known = known_to_all(cluster.hosts)
    rng = Random(f"{plan.seed} writers")
    changes: list[float] = []
    for host in cluster.hosts:
        cluster.start(host, known=known).parts.store.observe(lambda _: changes.append(clock.now))

    def spread_s(value: Value) -> float:
        clock.run_until(clock.now + PAUSE_S)
        begun = clock.now
        text = canonical(value)
        rng.choice(cluster.nodes).parts.writer.write(value).addErrback(lambda _: None)
        while any(node.current.text != text for node in cluster.nodes):
            if clock.now - begun > SPREAD_TIME_MAX_S:
                return inf
            clock.run_until(clock.now + STEP_S)
            progress(clock.now)
        return changes[-1] - begun

    def median_s(values: list[Value]) -> float | None:
        found = median(map(spread_s, values))
        return None if found == inf else round(found, 6)

    tiny_s = median_s([*range(1, WRITES + 1)])
    document = flag_document(size)
    spread_s(document)
    key_s = median_s([{**document, "counter": number} for number in range(1, WRITES + 1)])
    return Comparison(len(canonical(document)), tiny_s, key_s)
