"""The network is partitioned, both sides accept writes, and the partition heals."""

from functools import partial

from tests.drills.exercise import Exercise
from tests.lab.nodes import NodeProcess
from tests.support.waiting import until

WRITES_ALONE = 12
WRITES_OF_TWO = 5
STALE_S = 3.0
HEALED_WITHIN_S = 60.0
"""Failed members are dialled every 30 s with the settings for a LAN."""


def partition(exercise: Exercise) -> None:
    """Both sides keep serving reads and writes. The last write wins, although the other side made more writes."""
    report = exercise.report
    nodes = exercise.new_nodes()
    network = exercise.separate(nodes)
    alone, two, three = nodes
    exercise.open(nodes)
    exercise.write(two)
    until(lambda: len({node.request("GET", "/get").text for node in nodes}) == 1, 10.0, "all hold the same value")
    report.done("the network is partitioned: n1 is separated from n2 and n3")
    network.partition([alone.machine])
    report.done(f"{WRITES_ALONE} writes through n1, then {WRITES_OF_TWO} through n2. The last write, on n2, should win")
    loser = [exercise.write(alone) for _ in range(WRITES_ALONE)][-1]
    winner = [exercise.write(two) for _ in range(WRITES_OF_TWO)][-1]
    until(partial(_holds, three, winner), 10.0, "n3 holds what was written through n2")
    for node, other in ((alone, two), (alone, three), (two, alone), (three, alone)):
        exercise.sees(node, other, "failed")
    until(lambda: alone.state()["last_contact_s"] > STALE_S, 20.0, "n1 says how old its value may be")
    _report_both_sides(exercise, alone, two)
    report.done("the partition heals")
    network.heal([alone.machine])
    took_s = max(until(partial(_holds, node, winner), HEALED_WITHIN_S, f"{node.name} holds {winner}") for node in nodes)
    back_s = exercise.all_alive(HEALED_WITHIN_S)
    report.seen("all, /get", f"{winner}, as predicted, {took_s:.1f} s after it healed")
    report.seen("all, /v1/members", f"all alive, {took_s + back_s:.1f} s after it healed")
    report.value(f"{loser} was acknowledged by n1 and has lost; `onevalue status` names it")
    exercise.verify()


def _report_both_sides(exercise: Exercise, alone: NodeProcess, two: NodeProcess) -> None:
    report, state = exercise.report, alone.state()
    refused = alone.request("GET", f"/v1/value?max_stale={STALE_S:g}")
    report.seen("n1, /v1/value", f"value {state['value']}, last_contact_s {state['last_contact_s']:.1f}")
    report.seen(f"n1, /v1/value?max_stale={STALE_S:g}", f"{refused.status} {refused.json()['detail']}")
    report.require(refused.status == 503, f"max_stale was answered {refused.status}")
    report.seen("n1, /v1/members", ", ".join(f"{name} {status}" for name, status in alone.statuses().items()))
    other = two.state()
    report.seen("n2, /v1/value", f"value {other['value']}, last_contact_s {other['last_contact_s']:.1f}")
    report.require(other["last_contact_s"] < STALE_S, "n2 looks stale, although it is in contact with n3")


def _holds(node: NodeProcess, value: int) -> bool:
    return int(node.request("GET", "/get").body) == value
