"""In a small cluster, neither a long write nor a series of writes waits. A large cluster keeps its limits."""

from dataclasses import replace
from random import Random

import pytest

from onevalue.gossip.settings import LAN
from onevalue.replication.events.payloads import ATTACHMENT_SIZE_MAX, EVENT_SIZE_MAX
from onevalue.replication.settings import ReplicationSettings
from onevalue.simulation.cluster import Cluster, Settings, known_to_all
from onevalue.simulation.key_change import flag_document
from onevalue.simulation.network import Latency, Link

HOP_S = 0.001
LINK = Link(Latency(floor_s=0.99 * HOP_S, median_s=HOP_S, sigma=0.01))
EVENTS_ONLY = Settings(replication=ReplicationSettings(members_to_notify=0))
LARGE_CLUSTER_SIZE = ReplicationSettings().direct_members_max + 2
DOCUMENT = flag_document(8000)


class Fleet:
    """Nodes that have DOCUMENT. The first one writes."""

    def __init__(self, size, settings=EVENTS_ONLY, link=LINK):
        self.cluster = Cluster(1, size, link, settings)
        known = known_to_all(self.cluster.hosts)
        self.writer, *self.readers = [self.cluster.start(host, known=known) for host in self.cluster.hosts]
        self.wait(1.0)
        self.write(DOCUMENT)
        self.wait(3.0)
        self.earlier_fetches = self.counted("fetches")
        self.packet_sizes = {node.name: [] for node in self.cluster.nodes}
        for node in self.cluster.nodes:
            node.endpoint.on_packet = lambda _, data, name=node.name: self.packet_sizes[name].append(len(data))

    def wait(self, seconds):
        self.cluster.clock.run_until(self.cluster.clock.now + seconds)

    def write(self, value):
        written = self.writer.parts.writer.write(value)
        while not written.called:
            self.wait(HOP_S / 20)

    def describe(self, size):
        """Write a string that does not compress."""
        self.write({**DOCUMENT, "description": "".join(map(chr, Random(size).choices(range(93, 127), k=size)))})

    def is_in_sync(self):
        expected = self.writer.current.json_with_context
        return all(node.current.json_with_context == expected for node in self.readers)

    def counted(self, name):
        return sum(node.parts.replicator.counters[name] for node in self.cluster.nodes)

    @property
    def fetches(self):
        return self.counted("fetches") - self.earlier_fetches


@pytest.mark.parametrize("size", [10, 300, 600, 950])
def test_a_write_that_fits_in_a_packet_takes_one_hop(size):
    fleet = Fleet(3)
    fleet.describe(size)
    fleet.wait(1.1 * HOP_S)
    assert fleet.is_in_sync()
    fleet.wait(1.0)
    assert fleet.fetches == 0


def test_an_attachment_counts_even_if_gossip_overtakes_it():
    slowest_hop_s = 2.5 * HOP_S  # a fetch takes at least five hops
    fleet = Fleet(8, link=Link(Latency(floor_s=0.5 * HOP_S, median_s=HOP_S, sigma=0.3)))
    for size in range(600, 605):
        fleet.describe(size)
        fleet.wait(slowest_hop_s)
        assert fleet.is_in_sync()
        fleet.wait(1.0)


def test_a_longer_write_is_fetched_without_a_pause():
    fleet = Fleet(8)
    fleet.describe(2 * ATTACHMENT_SIZE_MAX)
    fleet.wait(5.5 * HOP_S)  # the event, a handshake, a request and a response
    assert fleet.is_in_sync()


def test_only_direct_copies_have_the_attachment():
    fleet = Fleet(5)
    fleet.describe(900)
    fleet.wait(3.0)
    long_packets = [name for name, sizes in fleet.packet_sizes.items() for size in sizes if size > EVENT_SIZE_MAX]
    assert long_packets == [fleet.writer.name] * len(fleet.readers)


def test_the_first_round_of_gossip_follows_the_direct_copies_at_once():
    fleet = Fleet(3)
    fleet.describe(900)
    is_long = [size > EVENT_SIZE_MAX for size in fleet.packet_sizes[fleet.writer.name]]
    assert is_long == [True, True, False, False]


def test_a_node_that_misses_its_direct_copy_fetches_the_write():
    fleet = Fleet(3, replace(EVENTS_ONLY, swim=replace(LAN, packet_size_max=512)))
    fleet.describe(600)
    fleet.wait(5.5 * HOP_S)
    assert fleet.is_in_sync()
    assert fleet.fetches == len(fleet.readers)


@pytest.mark.parametrize("packet_size_max", [1200, LAN.packet_size_max])
def test_no_encrypted_packet_exceeds_the_limit(packet_size_max):
    swim = replace(LAN, packet_size_max=packet_size_max, compression=False)
    fleet = Fleet(2, replace(EVENTS_ONLY, swim=swim, keys=(bytes(32),)))
    for size in range(700, ATTACHMENT_SIZE_MAX, 5):
        fleet.describe(size)
        fleet.wait(0.05)
        assert fleet.is_in_sync()
    assert packet_size_max - 50 < max(fleet.packet_sizes[fleet.writer.name]) <= packet_size_max


def test_each_of_twenty_writes_in_a_row_takes_one_hop():
    fleet = Fleet(5)
    for number in range(1, 21):
        fleet.write({**DOCUMENT, "counter": number})
        fleet.wait(1.1 * HOP_S)
        assert fleet.is_in_sync()


@pytest.mark.slow
def test_a_large_cluster_sends_no_attachments_and_no_longer_bursts():
    fleet = Fleet(LARGE_CLUSTER_SIZE)
    earlier_events = fleet.counted("events_sent")
    began = fleet.cluster.clock.now
    for number in range(20):
        fleet.describe(900 + number)
    settings = EVENTS_ONLY.replication
    allowed = settings.events_burst + settings.events_per_s * (fleet.cluster.clock.now - began)
    assert fleet.counted("events_sent") - earlier_events <= allowed < 20
    fleet.wait(3.0)
    assert fleet.is_in_sync()
    assert max(max(sizes) for sizes in fleet.packet_sizes.values()) <= EVENT_SIZE_MAX
