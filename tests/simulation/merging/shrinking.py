"""Record the schedule of a seed as steps (replay.py), and shrink it to those that a failure needs."""

import json
from collections.abc import Callable

from onevalue.store.crdt.local_writes import PERMANENT
from onevalue.store.crdt.registers import diff, patch_to_json
from onevalue.store.state import State, context_of
from tests.simulation.merging.model import plain
from tests.simulation.merging.schedules import Cluster, simulate


class Recorder(Cluster):
    """A cluster that notes what the generator does to it."""

    def __init__(self, rng, names, kind, *, clocks):
        super().__init__(rng, names, kind, clocks=clocks)
        generation = self.nodes[0].current.state.generation
        self.schedule = {"nodes": names, "kind": kind, "clocks": clocks, "generation": generation, "steps": []}
        self._sent = []

    def _note(self, do, node, **arguments):
        self.schedule["steps"].append({"do": do, "at": node.name, **arguments})

    def _number_of(self, held):
        return next(number for number, event in enumerate(self._sent) if event.held is held)

    def do(self, node, action, *arguments):
        match action.__name__, arguments:
            case "end", ():
                self._note("end", node)
            case "send", ():
                self._note("send", node, event=len(self._sent))
                self._sent.append(super().do(node, action))
                return self._sent[-1]
            case "receive", (event,):
                self._note("receive", node, event=self._number_of(event.held))
            case "take", (held,):
                sources = [peer.name for peer in self.nodes if peer.up and peer.current is held]
                if sources:
                    self._note("take", node, source=sources[0])
                else:
                    self._note("take_event", node, event=self._number_of(held))
        return super().do(node, action, *arguments)

    def write(self, node, value, intent=PERMANENT):
        do, arguments = _write_step(node, value, intent)
        self._note(do, node, clock=self.clock, **arguments)
        super().write(node, value, intent)

    def check_stands(self, written):
        self._note("check_last_write", self.nodes[0])
        super().check_stands(written)

    def save(self, node):
        self._note("save", node)
        super().save(node)

    def crash(self, node, *, keeps_write):
        self._note("crash", node, keeps_write=keeps_write)
        super().crash(node, keeps_write=keeps_write)

    def start(self, node, disk_of, *, upgrade):
        self._note("start", node, disk_of=disk_of and disk_of.name, upgrade=upgrade)
        super().start(node, disk_of, upgrade=upgrade)


def _write_step(node, value, intent):
    state = node.current.state
    if intent.expires is not None:
        return "expire", {"index": sorted(context_of(state).timers).index(intent.expires)}
    if not intent.sets_stage:
        options = {"named": intent.named, "for_s": intent.for_s, "force": node.forces}
        patch = patch_to_json(diff(plain(state.whole), value))
        return "write", {"patch": patch} | {name: option for name, option in options.items() if option}
    stage = State(state.generation + 1, value).stage
    if stage is None:
        return "end_rollout", {"promote": value != state.value}
    if state.stage is None:
        return "start_rollout", {"name": stage.id, "patch": patch_to_json(diff(state.value, dict(stage.next)))}
    return "widen_rollout", {"hosts": stage.on}


def record(seed: int) -> dict:
    """Return the schedule of a seed, up to its first violation."""
    recorders = []

    def new_recorder(*arguments, **options):
        recorders.append(Recorder(*arguments, **options))
        return recorders[0]

    simulate(seed, new_recorder)
    return recorders[0].schedule


def shrink(schedule: dict, fails: Callable[[dict], object]) -> dict:
    """Leave out ever shorter runs of steps while the schedule still fails, until no single step can go."""
    steps = schedule["steps"]
    length = max(1, len(steps) // 2)
    while length:
        count = len(steps)
        for start in reversed(range(0, count, length)):
            shorter = steps[:start] + steps[start + length :]
            if fails(schedule | {"steps": shorter}):
                steps = shorter
        if length > 1 or len(steps) == count:
            length //= 2
    return schedule | {"steps": steps}


def schedule_text(schedule: dict) -> str:
    """Return a schedule as JSON, with one step on each line."""
    head = json.dumps({name: value for name, value in schedule.items() if name != "steps"})
    steps = ",\n".join(f"  {json.dumps(step)}" for step in schedule["steps"])
    return f'{head[:-1]}, "steps": [\n{steps}\n]}}\n'
