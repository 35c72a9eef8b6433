"""A member loses power just before a kill switch is turned off, and `status` names the programs that lack it."""

import json
import time
from functools import partial

from tests.drills.exercise import START_WITHIN_S
from tests.lab.nodes import start_all
from tests.support.waiting import until

SHARED_AFTER_S = 5.0
"""The other members know of a program after this long (docs/operations/delivery.md)."""

FAILOVER_WITHIN_S = 40.0
ALARM_WITHIN_S = 60.0
RETURN_WITHIN_S = 90.0

PROGRAM = """
import onevalue
for reading in onevalue.watch():
    print("on" if reading.value["checkout"] else "off")
"""


class Scene:
    """Three members and two programs, each on a host of its own."""

    def __init__(self, exercise):
        self.exercise = exercise
        self.nodes = exercise.new_nodes()
        self.network = exercise.separate(self.nodes)
        self.programs = {}
        exercise.nodes += self.nodes

    def start_nodes(self):
        start_all(self.nodes, START_WITHIN_S)
        self.exercise.all_alive()

    def start_program(self, name, nodes):
        environ = {"ONEVALUE_URL": ",".join(node.host for node in nodes)}
        self.programs[name] = self.exercise.start_program(name, PROGRAM, environ, machine=self.network.host())

    def readings(self, name):
        return self.programs[name].lines

    def write(self, checkout, query=""):
        body = json.dumps({"checkout": checkout}).encode()
        response = self.nodes[1].request("PUT", f"/v1/value?{query}", body)
        self.exercise.report.require(response.status == 200, f"n2 refused the write: {response.text}")

    def fleet(self, index=1):
        return self.nodes[index].request("GET", "/v1/fleet?programs=true&within=1").json()

    def summary(self, index=1):
        return self.fleet(index)["programs"]["text"]

    def says(self, start, index=1):
        """Return whether a member's summary starts so. It must not count a program that reads the switch as on."""
        summary = self.summary(index)
        if summary.startswith("2 of 2") and start != "2 of 2":
            self.exercise.report.fault(f"status says {summary!r} too early")
        return summary.startswith(start)

    def alarms(self):
        return [problem["text"] for problem in self.fleet()["health"]["troubles"] if "program" in problem["text"]]


def power(exercise):
    scene = Scene(exercise)
    report = exercise.report
    first = scene.nodes[0]
    scene.start_nodes()
    scene.write(checkout=True, query="ack=all")
    report.done("two programs connect to n1: `shop` has the addresses of all members, and `billing` only that of n1")
    scene.start_program("billing", [first])
    scene.start_program("shop", scene.nodes)
    until(partial(scene.says, "2 of 2"), START_WITHIN_S, "n2 counts both programs")
    time.sleep(SHARED_AFTER_S)
    report.seen("n2, status", scene.summary())

    report.done("n1 loses power, which closes no connection; the checkout is switched off through n2")
    scene.network.partition([first.machine])
    first.close()
    scene.write(checkout=False)
    switched = time.monotonic()
    summary = scene.summary()
    report.seen("n2, status", summary)
    report.require(" of 2 " in summary, "the programs of n1 have left the total")

    until(partial(scene.says, "1 of 2"), FAILOVER_WITHIN_S, "shop has moved to another member")
    report.seen(f"n2, status after {time.monotonic() - switched:.0f} s", scene.summary())
    until(scene.alarms, ALARM_WITHIN_S, "n2 raises an alarm")
    alarms = scene.alarms()
    report.seen(f"n2, status --check after {time.monotonic() - switched:.0f} s", "; ".join(alarms))
    report.require(len(alarms) == 1 and "billing" in alarms[0], "the alarm does not name billing alone")
    report.require(scene.readings("billing") == ["on"], "billing got the switch without a member")

    report.done("the power returns")
    scene.network.heal([first.machine])
    first.spawn()
    for index in (1, 2, 0):
        until(partial(scene.says, "2 of 2", index), RETURN_WITHIN_S, "both programs have the switch")
    report.seen("n2, status", scene.summary())
    report.require(not scene.alarms(), "the alarm has not cleared")
    for name in ("shop", "billing"):
        until(lambda name=name: "off" in scene.readings(name), START_WITHIN_S, f"{name} reads the switch as off")
        report.require(scene.readings(name) == ["on", "off"], f"{name} read {scene.readings(name)}")
    report.value("both programs read the checkout as off, and status did not say so before they did")
