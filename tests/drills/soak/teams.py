"""A team writes its own keys at a steady pace, through any node, and sometimes asks who has received a write."""

import json
import time
from collections import deque
from contextlib import closing, suppress
from http.client import HTTPException
from itertools import count
from threading import Lock

from tests.drills.soak.document import TEAMS, is_switch, nested
from tests.drills.soak.evidence import Outcome, Receipt, Write
from tests.lab.http_client import connect, request_on

WRITE_INTERVAL_S = 9.0
"""For each team. A write costs every node and program some CPU time, and they all share two cores."""

WRITES_PER_S = len(TEAMS) / WRITE_INTERVAL_S
SWITCH_SHARE = 0.3
BUSY_KEY_SHARE = 0.3  # these writes go to a few keys, so that both sides of a partition write the same ones
BUSY_KEY_COUNT = 2
ACK_SHARE = 0.25
RESPONSE_TIME_MAX_S = 20.0
RECEIPT_WAIT_S = 2

DOUBT_S = 60.0
"""A write without a response may still commit. Its key rests this long, so that the order of its writes is known."""

NODES_PER_RECEIPT_PAUSE_S = 2  # a count queries every node, so a team of a cluster of 100 pauses for 50 s


class MemberChooser:
    """Give different nodes to the teams that write at the same moment. One node would serialize their writes."""

    def __init__(self, cluster):
        self._cluster = cluster
        self._recent_names = deque(maxlen=len(TEAMS) - 1)
        self._lock = Lock()

    def choose(self, rng):
        """Prefer a run that has not written yet, so that each start adds a writer."""
        with self._lock:
            up = self._cluster.up()
            free = [member for member in up if member.name not in self._recent_names]
            unwritten = [member for member in free if member.written_s is None]
            member = rng.choice(unwritten or free or up)
            self._recent_names.append(member.name)
            return member


class Team:
    def __init__(self, name, chooser, watchers, evidence, rng):
        self._name = name
        self._chooser = chooser
        self._watchers = watchers
        self._evidence = evidence
        self._rng = rng
        self._values = {key: value for key, value in evidence.initial.items() if key.startswith(f"{name}.")}
        self._numbers = count(1)
        self._resting_until_s = {}
        self._next_receipt_s = 0.0

    def run(self, stopping):
        """All teams write at the same moments, through different nodes, so their writes are concurrent."""
        self._write()
        while not stopping.wait(WRITE_INTERVAL_S - time.monotonic() % WRITE_INTERVAL_S):
            self._write()

    def _write(self):
        key = self._choose_key()
        if is_switch(key):
            value = not self._values[key]
        else:
            value = next(self._numbers)
        member = self._chooser.choose(self._rng)
        run = member.run
        sent_s = time.monotonic()
        outcome = self._send(member.node, key, value)
        write = Write(key, value, member.name, run, sent_s, outcome)
        self._evidence.writes.append(write)
        if outcome is Outcome.UNKNOWN:
            self._resting_until_s[key] = time.monotonic() + DOUBT_S
        if not write.is_acknowledged:
            return
        self._values[key] = value
        if member.run == run:
            member.written_s = sent_s
        if not is_switch(key) and sent_s >= self._next_receipt_s:
            self._next_receipt_s = sent_s + self._evidence.node_count / NODES_PER_RECEIPT_PAUSE_S
            with suppress(OSError, HTTPException):  # the node may be stopped at any time
                self._ask_for_receipts(member, write)

    def _choose_key(self):
        now_s = time.monotonic()
        keys = [key for key in self._values if self._resting_until_s.get(key, 0.0) <= now_s]
        switches = [key for key in keys if is_switch(key)]
        limits = [key for key in keys if not is_switch(key)]
        draw = self._rng.random()
        if draw < SWITCH_SHARE and switches:
            return self._rng.choice(switches)
        if draw < SWITCH_SHARE + BUSY_KEY_SHARE:
            return self._rng.choice(limits[:BUSY_KEY_COUNT])
        return self._rng.choice(limits)

    def _send(self, node, key, value):
        wants_ack = self._rng.random() < ACK_SHARE
        path = f"/v1/value?author={self._name}"
        if wants_ack:
            path += "&ack=2"
        try:
            connection = connect(node.host, node.machine, RESPONSE_TIME_MAX_S)
        except OSError:
            return Outcome.REJECTED
        try:
            with closing(connection):
                response = request_on(connection, "PATCH", path, json.dumps(nested({key: value})).encode())
        except OSError, HTTPException:
            return Outcome.UNKNOWN
        if response.status == 200:
            return Outcome.REPLICATED if wants_ack else Outcome.ACKNOWLEDGED
        if response.status in {409, 504} and "written" in response.json():
            return Outcome.ACKNOWLEDGED  # only the second disk is missing
        if response.status in {409, 503}:
            return Outcome.REJECTED
        if response.status != 504:
            self._evidence.failures.append(f"{node.name} responded to a write with {response.status}: {response.text}")
        return Outcome.UNKNOWN

    def _ask_for_receipts(self, member, write):
        node = member.node
        fleet = node.request("GET", f"/v1/fleet?programs=true&within={RECEIPT_WAIT_S}", timeout_s=RESPONSE_TIME_MAX_S)
        now_s = time.monotonic()
        lagging = [watcher for watcher in self._watchers if watcher.keys().get(write.key, 0) < write.value]
        if fleet.status == 200 and member.run == write.run:
            names = frozenset(watcher.program.name for watcher in lagging)
            self._evidence.receipts.append(Receipt(write, now_s, fleet.json()["programs"], names))
        status = node.request("GET", "/v1/status", timeout_s=RESPONSE_TIME_MAX_S)
        if status.status == 200:
            self._evidence.note_losses(status.json(), time.monotonic())
