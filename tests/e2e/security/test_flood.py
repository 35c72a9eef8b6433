"""Unauthenticated pipelined requests on many connections do not stall a node."""

import statistics
import sys
import time
from pathlib import Path

import pytest
import pytest_twisted

from tests.lab.http_client import HTTP_PORT
from tests.lab.processes import Process
from tests.lab.sandbox import Sandbox
from tests.support.load.raw import exchange, resident_mb
from tools.bench.deadlines import Deadline

pytestmark = [pytest.mark.alone, pytest.mark.timed]  # the flood takes two cores

CONNECTIONS = 300
FLOOD_S = 20
HEALTH = b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
GROWTH_MAX_MB = 100.0
"""Each of 300 connections buffers up to 64 KiB of unanswered requests."""


@pytest_twisted.ensureDeferred
async def test_unauthenticated_pipelined_requests_do_not_stall_a_node(sandbox: Sandbox) -> None:
    node, other = await sandbox.cluster(2)
    assert node.process is not None
    before_mb = resident_mb(node.process.pid)
    command = [sys.executable, "-m", "tests.support.load.flood", node.host, str(CONNECTIONS), str(FLOOD_S)]
    flood = Process("flood", command, {"PYTHONPATH": str(Path(__file__).parents[3])}, sandbox.directory)
    times = []
    end = time.monotonic() + FLOOD_S - 1
    while time.monotonic() < end:
        begun = time.monotonic()
        assert b"200 OK" in await exchange(node.host, HTTP_PORT, HEALTH, 30)
        times.append(time.monotonic() - begun)
    growth_mb = resident_mb(node.process.pid) - before_mb
    assert await flood.ended() == 0
    Deadline.REQUEST_FLOOD_MEDIAN.record(statistics.median(times))
    Deadline.REQUEST_FLOOD_WORST.record(max(times))
    assert growth_mb < GROWTH_MAX_MB
    assert "suspected" not in other.output
    assert "failed" not in other.output
