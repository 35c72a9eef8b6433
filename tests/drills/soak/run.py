"""One run of the drill: start the cluster and its programs, inject faults under writes, and clean up."""

import json
import os
import time
import traceback
from contextlib import ExitStack, closing
from math import ceil
from random import Random
from threading import Event, Thread

from onevalue.store.crdt.causal import WRITERS_MAX
from tests.drills.soak import programs
from tests.drills.soak.browsers import Browsers
from tests.drills.soak.cluster import Cluster
from tests.drills.soak.document import TEAMS, initial_document, initial_keys
from tests.drills.soak.ending import record_ending
from tests.drills.soak.faults import CALM_UNTIL, ROUND_MAX_S, Faults
from tests.drills.soak.releases import Releases
from tests.drills.soak.report import Measurements
from tests.drills.soak.teams import RESPONSE_TIME_MAX_S, MemberChooser, Team
from tests.lab.errors import LabError
from tests.lab.network import Network
from tests.lab.processes import close_all_on
from tests.support.waiting import until

PROGRESS_INTERVAL_S = 60.0
JOIN_TIME_MAX_S = 120.0
FULL_DURATION_S = 30 * 60.0
WRITERS_WANTED = WRITERS_MAX + 16  # so that some faults meet version vectors that have been pruned
EXTRA_ROUNDS_MAX = 5  # for a run of full duration that has too few writers, because restarts were slow
NODES_PER_QUIET_S = 10  # a cluster of 100 gets 10 s to finish the gossip about its start


def soak(evidence, duration_s, seed, directory, say):
    """Fill in the evidence, and return the measurements. No node, thread or namespace outlives the call."""
    with ExitStack() as cleanup:
        return _Run(evidence, seed, directory, say, cleanup).run(duration_s)


class _Run:
    def __init__(self, evidence, seed, directory, say, cleanup):
        self._evidence = evidence
        self._seed = seed
        self._directory = directory
        self._say = say
        self._cleanup = cleanup
        self._threads = []
        self._stopping = Event()
        self._measured = Measurements()
        self._network = cleanup.enter_context(closing(Network()))
        self._hosts = [self._network.host() for _ in range(evidence.node_count)]
        self._remote_host = self._network.host()
        self._cluster = Cluster(self._hosts, directory, evidence.failures)
        cleanup.callback(self._join_threads)
        cleanup.callback(close_all_on, self._hosts)  # a thread may be waiting for a command
        cleanup.callback(self._cluster.close)

    def run(self, duration_s):
        cluster = self._cluster
        evidence = self._evidence
        self._start_nodes()
        rng = self._rng("programs")
        watchers = programs.start_watchers(
            cluster.members, self._remote_host, evidence, self._directory, rng, self._cleanup
        )
        self._cleanup.callback(self._stopping.set)
        evidence.programs = [watcher.program for watcher in watchers]
        browsers = Browsers(cluster.members, evidence)
        browsers.poll_all()
        time.sleep(evidence.node_count / NODES_PER_QUIET_S)
        self._measured.start_mib = [member.resident_mib() for member in cluster.up()]

        self._say(f"{len(watchers)} programs are connected; the writes begin")
        self._spawn(self._report_progress)
        self._spawn(browsers.run, self._stopping)
        chooser = MemberChooser(cluster)
        for name in TEAMS:
            self._spawn(Team(name, chooser, watchers, evidence, self._rng(name)).run, self._stopping)
        self._spawn(Releases(cluster, evidence, self._rng("releases"), self._directory).run, self._stopping)
        self._run_rounds(duration_s)
        self._stopping.set()
        self._join_threads()

        self._say("the faults have ended; waiting for the nodes and programs to agree")
        cluster.note_crashes()
        record_ending(cluster, watchers, browsers, evidence)
        cluster.note_crashes()
        cluster.note_internal_errors()
        self._measured.end_mib = [member.resident_mib() for member in cluster.up()]
        return self._measured

    def _start_nodes(self):
        self._say("starting the nodes")
        first = self._cluster.members[0]
        self._cluster.start(first, [])
        self._evidence.initial = initial_keys()
        body = json.dumps(initial_document(), separators=(",", ":")).encode()
        response = first.node.request("PUT", "/v1/value", body, RESPONSE_TIME_MAX_S)
        if response.status != 200:
            raise LabError(f"{first.name} rejected the document: {response.text}")
        self._cluster.start_others()

        def have_all_joined():
            return list(first.node.statuses().values()).count("alive") == self._evidence.node_count

        until(have_all_joined, JOIN_TIME_MAX_S, "all nodes have joined")

    def _run_rounds(self, duration_s):
        faults = Faults(self._cluster, self._network, self._evidence, self._rng("faults"), self._spawn, self._stopping)
        round_count = ceil(duration_s / ROUND_MAX_S)
        length_s = duration_s / round_count
        first_s = time.monotonic()
        first_bytes = self._bytes_sent()
        for number in range(round_count + EXTRA_ROUNDS_MAX):
            if number >= round_count:
                if duration_s < FULL_DURATION_S or self._evidence.writer_count >= WRITERS_WANTED:
                    break
                self._say(f"only {self._evidence.writer_count} writers so far; adding a round")
            begun_s = first_s + number * length_s
            self._measure_calm(begun_s + CALM_UNTIL * length_s)
            self._cluster.note_crashes()
            faults.inject(begun_s, length_s, with_partition=number % 2 == 0)
            _sleep_until(begun_s + length_s)
        self._measured.whole.add(self._bytes_sent() - first_bytes, time.monotonic() - first_s)

    def _measure_calm(self, until_s):
        begun_s = time.monotonic()
        before = self._bytes_sent()
        _sleep_until(until_s)
        self._measured.calm.add(self._bytes_sent() - before, time.monotonic() - begun_s)

    def _bytes_sent(self):
        return self._network.bytes_sent(self._hosts, except_to=self._remote_host)

    def _report_progress(self):
        evidence = self._evidence
        begun_s = time.monotonic()
        while not self._stopping.wait(PROGRESS_INTERVAL_S):
            self._say(
                f"minute {(time.monotonic() - begun_s) / 60:.0f}: {len(self._cluster.up())} nodes up, "
                f"{len(evidence.writes)} writes, {evidence.writer_count} writers, {len(evidence.faults)} faults, "
                f"{len(evidence.failures)} failures, load {os.getloadavg()[0]:.1f}"
            )

    def _rng(self, purpose):
        return Random(f"{self._seed} {purpose}")

    def _spawn(self, function, *arguments):
        def guarded():
            try:
                function(*arguments)
            except LabError as error:
                self._evidence.failures.append(str(error))
            except Exception:  # noqa: BLE001  # a thread that ends unnoticed would let the drill pass
                self._evidence.failures.append(f"error in the drill: {traceback.format_exc()}")

        thread = Thread(target=guarded, daemon=True)
        thread.start()
        self._threads.append(thread)

    def _join_threads(self):
        """Every wait in these threads has a deadline."""
        for thread in self._threads:
            thread.join()


def _sleep_until(due_s):
    time.sleep(max(0.0, due_s - time.monotonic()))
