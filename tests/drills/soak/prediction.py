"""What the simulator predicts for the drill's cluster size, document and write rate, on a LAN without faults."""

from dataclasses import dataclass
from functools import partial
from random import Random

from onevalue.simulation.cluster import Cluster, Settings, known_to_all
from onevalue.simulation.network import LATENCIES, Link
from tests.drills.soak.document import TEAMS, initial_document, initial_keys, is_switch, with_keys
from tests.drills.soak.teams import WRITES_PER_S

DURATION_MAX_S = 60.0
WARM_UP_S = 10.0  # for the document to reach all nodes


@dataclass(frozen=True, slots=True)
class Prediction:
    """`spread_s` has the time from each write until each node had it."""

    spread_s: list[float]
    bytes_per_node_s: float


def predict(node_count, duration_s, seed):
    settings = Settings(with_journal=False)
    cluster = Cluster(seed, node_count, Link(LATENCIES["lan"]), settings)
    clock = cluster.clock
    rng = Random(seed)
    document = initial_document()
    key = next(key for key in initial_keys() if not is_switch(key) and key.startswith(TEAMS[0]))
    field = key.partition(".")[2]
    written_s = {}
    arrived_s = {}

    def note_arrival(node, _change):
        arrived_s.setdefault((node.name, node.current.value[TEAMS[0]][field]), clock.now)

    def bytes_sent():
        return sum(node.endpoint.bytes_sent for node in cluster.nodes)

    known = known_to_all(cluster.hosts)
    for host in cluster.hosts:
        cluster.start(host, known=known)
    clock.run_until(1.0)
    writer = cluster.nodes[0].parts.writer
    writer.write(document)
    clock.run_until(WARM_UP_S)
    for node in cluster.nodes:
        node.parts.store.observe(partial(note_arrival, node))

    before = bytes_sent()
    write_count = round(min(duration_s, DURATION_MAX_S) * WRITES_PER_S)
    for number in range(1, write_count + 1):
        written_s[number] = clock.now
        rng.choice(cluster.nodes).parts.writer.write(with_keys(document, {key: number}))
        clock.run_until(clock.now + 1 / WRITES_PER_S)
    spread_s = [at_s - written_s[number] for (_, number), at_s in arrived_s.items() if number in written_s]
    return Prediction(spread_s, (bytes_sent() - before) / (clock.now - WARM_UP_S) / node_count)
