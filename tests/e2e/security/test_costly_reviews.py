"""No preview or dry run stalls a node or exhausts its memory, whatever its shape.

`make bench` checks the exact target. Here the CPU time may be twice that, since other tests share the cores' caches.
"""

from contextlib import closing

import pytest
import pytest_twisted
from twisted.internet.threads import deferToThread

from tests.lab.sandbox import Sandbox
from tests.support.features.costly_requests import KNOWN, CostlyRequest, random_request
from tests.support.seeds import seeds
from tools.bench.reviews import CPU_TIME_MAX_S, MEMORY_MAX_MIB, cost_of

RESPONSE_TIME_MAX_S = 60.0

# These files are written some time after the document, which would count as the request's work.
pytestmark = pytest.mark.without("flags-file", "audit-file", "value-file", "value-dir")


async def check_costs(sandbox: Sandbox, requests: dict[object, CostlyRequest]) -> None:
    node = await sandbox.node("n1").start()
    assert node.process is not None
    for name, request in requests.items():
        with closing(node.connect(RESPONSE_TIME_MAX_S)) as connection:
            cost = await deferToThread(cost_of, request, connection, node.process.pid)
        assert cost.status < 500, name
        assert cost.cpu_s < 2 * CPU_TIME_MAX_S, name
        assert cost.memory_mib < MEMORY_MAX_MIB, name


@pytest_twisted.ensureDeferred
async def test_the_known_shapes(sandbox: Sandbox) -> None:
    await check_costs(sandbox, {name: make() for name, make in KNOWN.items()})


@pytest_twisted.ensureDeferred
async def test_the_seeds_that_have_stalled_a_node(sandbox: Sandbox) -> None:
    seeds = (937703, 1010, 1071, 436999, 541492, 541493)  # the last dry run prunes the tombstones of 63,000 keys
    await check_costs(sandbox, {f"seed {seed}": random_request(seed) for seed in seeds})


@pytest.mark.seeded
@pytest_twisted.ensureDeferred
async def test_random_shapes(sandbox: Sandbox) -> None:
    await check_costs(sandbox, {f"seed {seed}": random_request(seed) for seed in seeds(5)})
