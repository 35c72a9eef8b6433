"""A node that has stalled declares no member failed because of the pause."""

import pytest
import pytest_twisted

from tests.lab.sandbox import Node, Sandbox
from tests.support.waiting import at_once, eventually, pause

TIMING = {
    "probe_interval_s": "0.5",
    "probe_timeout_s": "0.25",
    "suspicion_mult": "4",
    "suspicion_max_timeout_mult": "2",
    "retransmit_mult": "16",  # that the refutation is lost is no matter of this test
}
"""A suspicion lasts 2 to 4 s."""

SUSPICION_MAX_S = 4.0


async def suspects(node: Node, name: str) -> bool:
    return bool((await node.members())[name]["suspect"])


@pytest.mark.extended
@pytest_twisted.ensureDeferred
async def test_a_stalled_node_declares_no_member_failed(sandbox: Sandbox) -> None:
    """The member refuted a suspicion during a stall that outlasted the suspicion timeout."""
    settings = [f"--setting={name}={value}" for name, value in TIMING.items()]
    nodes = await sandbox.cluster(5, options=["--debug-interval", "0", *settings])
    sleeper, suspect, *others = nodes
    assert sleeper.process is not None
    assert suspect.process is not None
    suspect.process.signal("STOP")
    await eventually(lambda: suspects(sleeper, suspect.name), 10, "the one suspects the other")
    sleeper.process.signal("STOP")
    suspect.process.signal("CONT")
    before = len(sleeper.output)
    await pause(SUSPICION_MAX_S + 2.0)
    sleeper.process.signal("CONT")

    async def has_logged_both() -> bool:
        # The refutation is a datagram and the stall warning comes from a timer, so either may be first.
        return all(
            line in sleeper.output[before:] for line in (f"{suspect.name} is no longer suspected", "stalled for")
        )

    await eventually(has_logged_both, 10, "the sleeper logs the refutation and its own stall")
    assert f"member failed: {suspect.name} " not in sleeper.output[before:]
    alive = {node.name: "alive" for node in nodes}
    await at_once(*(node.sees(alive) for node in (sleeper, suspect, *others)))
    status = (await sleeper.call("GET", "/v1/status")).json()
    assert status["reactor"]["stalls"] >= 1
    assert status["reactor"]["lag_max_s"] > SUSPICION_MAX_S
    assert status["engine"]["swim"]["counters"]["stalls"] >= 1
