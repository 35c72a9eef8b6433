"""`python -m tests.simulation.delivery`: concurrent writes reach all nodes within a few round trips.

The network loses nothing, and no node fails. Anti-entropy is off, because it would hide a write that the events have
missed. The sizes of the document and of the writes vary, so that events carry whole states, patches and tags.
"""

import sys
from functools import reduce
from random import Random

from twisted.internet.defer import Deferred

from onevalue.document.paths import with_key
from onevalue.replication.anti_entropy.patch_responses import PATCHED_SIZE_MIN
from onevalue.replication.events.payloads import OWN_EVENT_SIZE_MAX
from onevalue.replication.settings import ReplicationSettings
from onevalue.simulation.cluster import Cluster, Settings, known_to_all
from onevalue.simulation.network import Latency, Link
from onevalue.store.crdt.merging import merge
from tests.simulation.seeds import parser_for, run_seeds, violation_of

NODES_MAX = 6
BURSTS = 5
ROUND_TRIP_S = 0.004
LINK = Link(Latency(floor_s=ROUND_TRIP_S / 4, median_s=ROUND_TRIP_S / 2, sigma=0.3))

DELIVERY_MAX_S = 20 * ROUND_TRIP_S
"""From the last acknowledgement of a burst until all nodes have all its writes.

At worst, a node waits six round trips, and then fetches from the five others in turn, with two round trips each.
"""

PAUSE_S = 1.0  # between bursts, so that the rate limit of events delays none
STEP_S = 0.001
SETTINGS = Settings(replication=ReplicationSettings(members_to_notify=0))


class Run:
    def __init__(self, seed, size=None):
        self.rng = Random(seed)
        self.cluster = Cluster(seed, size or self.rng.randint(2, NODES_MAX), LINK, SETTINGS)
        self.padding_size = self.rng.choice((0, self.rng.randrange(OWN_EVENT_SIZE_MAX), 2000, PATCHED_SIZE_MIN))
        self.large_share = self.rng.choice((0, 0, 0.1, 1))  # of writes that do not fit in an event
        self.bursts = 0

    def wait(self, seconds):
        self.cluster.clock.run_until(self.cluster.clock.now + seconds)

    def start(self):
        known = known_to_all(self.cluster.hosts)
        for host in self.cluster.hosts:
            self.cluster.start(host, known=known)
        self.wait(PAUSE_S)
        self.cluster.nodes[0].parts.writer.write({"padding": "x" * self.padding_size})

    def write(self, node, key, results):
        item = f"{node.name} at {node.current.generation}"
        if self.rng.random() < self.large_share:
            item = item.ljust(OWN_EVENT_SIZE_MAX)
        changing = node.parts.writer.change(lambda value: with_key(value, (key,), item), named=[(key,)])
        Deferred.fromCoroutine(changing).addBoth(results.append)

    def write_concurrently(self):
        """Return the written states, once all are acknowledged."""
        nodes = self.cluster.nodes
        writers = self.rng.choice((nodes, self.rng.sample(nodes, self.rng.randint(1, len(nodes)))))
        spread_s = self.rng.choice((0, 2, 10)) * ROUND_TRIP_S
        key_count = self.rng.choice((1, 2, NODES_MAX, NODES_MAX))
        results = []
        for index, node in enumerate(writers):
            node.clock.callLater(self.rng.uniform(0, spread_s), self.write, node, f"k{index % key_count}", results)
        while len(results) < len(writers):
            self.wait(STEP_S)
        return results

    def await_delivery(self, writes, within_s=DELIVERY_MAX_S):
        deadline = self.cluster.clock.now + within_s
        expected = reduce(merge, writes).value
        while behind := [node.name for node in self.cluster.nodes if node.current.value != expected]:
            assert self.cluster.clock.now < deadline, f"{behind} lack a write of burst {self.bursts}"
            self.wait(STEP_S)
        self.bursts += 1

    def simulate(self):
        self.start()
        for _ in range(BURSTS):
            self.wait(PAUSE_S)
            self.await_delivery(self.write_concurrently())


def simulate(seed):
    """Return the seed, its violation if any, and the numbers of delivered bursts and of fetches."""
    run = Run(seed)
    violation = violation_of(run.simulate)
    fetches = sum(node.parts.replicator.counters["fetches"] for node in run.cluster.nodes)
    return seed, violation, run.bursts, fetches


if __name__ == "__main__":
    sys.exit(run_seeds(parser_for("delivery", __doc__, 100).parse_args(), simulate, "{} bursts, {} fetches"))
