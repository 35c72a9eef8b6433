"""Derive a scenario from a seed: cluster size, network, faults and write load.

Each seed enables its own subset of faults (swarm testing), so they occur both alone and in combination.
"""

from dataclasses import dataclass, replace
from random import Random

from onevalue.node.options.config import PROFILES
from onevalue.replication.settings import ReplicationSettings
from onevalue.simulation.cluster import Settings
from onevalue.simulation.network import LATENCIES, Link

NETWORK_FAULTS = ("partition", "one_way", "partial", "no_udp", "loss", "stall", "slow")
"""Faults that separate nodes. Each kind is a method of `Faults`."""

RESTARTS = ("crash", "power", "wipe", "move", "leave", "restart_all")
"""Faults that end nodes, and start them again."""

OTHER_FAULTS = ("broken_disk", "hanging_disk", "clock", "leap")

FAULTS = (*NETWORK_FAULTS, *RESTARTS, *OTHER_FAULTS)
"""All kinds of faults. A scenario has some of them."""

STYLES = {"quiet": 8, "restarts": 30, "everything": 62}
"""The percentages of seeds with no faults, with no network faults, and with any kind of fault."""

ROLLOUTS = 0.25
"""Share of the seeds in which values are rolled out in stages."""

PARTS = 0.5
"""The fraction of the other seeds in which clients change single keys."""

UPGRADES = range(70, 100)
"""Seeds with these last two digits have a rolling upgrade, unless they have rollouts."""

HAND_OFFS = range(52, 100)
"""In seeds with these last two digits, clients hand off the writes that do not spread."""

NODES_MIN = 5
NODES_MAX = 30

KEY = bytes(range(32))


@dataclass(frozen=True, slots=True, kw_only=True)
class Scenario:
    """The parameters of one run.

    Attributes:
        seed: determines all randomness.
        nodes: the number of hosts.
        seeds: the number of seed nodes. These are the first hosts, and all nodes join them.
        profile: a name in `node.options.config.PROFILES`.
        link: the link between any two hosts until the faults stop.
        encrypted: whether the cluster has a key.
        compressed: whether packets and streams are compressed, which is slow.
        heads: whether value events are relayed by the heads of slices, as in large clusters.
        faults: the enabled kinds of fault.
        fault_pause_s: the mean time between faults.
        write_pause_s: the mean time between writes.
        large: the fraction of values that are too large for an event.
        confirmed: the fraction of writes that wait for confirmation by other nodes.
        faults_s: the duration of the fault phase.
        rollouts: whether values are rolled out in stages. If so, clients write objects.
        parts: whether each client changes its own key, never the whole value.
        hands_off: whether clients hand off the writes that do not spread.
        old: the fraction of hosts that start on the previous release.
        upgrade_s: they are upgraded within this time. Those scheduled after `faults_s` stay on the old release.
    """

    seed: int
    nodes: int
    seeds: int
    profile: str
    link: Link
    encrypted: bool
    compressed: bool
    heads: bool
    faults: tuple[str, ...]
    fault_pause_s: float
    write_pause_s: float
    large: float
    confirmed: float
    faults_s: float
    rollouts: bool
    parts: bool
    hands_off: bool = False
    old: float = 0.0
    upgrade_s: float = 0.0

    @property
    def fault_free(self) -> bool:
        return not self.faults and not self.old and not self.link.loss and not self.link.spikes

    @property
    def settings(self) -> Settings:
        spread = ReplicationSettings(direct_members_max=3) if self.heads else ReplicationSettings()
        swim = replace(PROFILES[self.profile], compression=self.compressed)
        return Settings(swim=swim, replication=spread, keys=(KEY,) if self.encrypted else ())


def draw(seed: int, *, rollouts: bool = False) -> Scenario:
    """Return the scenario of a seed. `rollouts` forces it to include rollouts."""
    rng = Random(f"{seed} scenario")
    of_writes = Random(f"{seed} writes")
    of_rollouts = Random(f"{seed} rollouts")
    style = rng.choices(list(STYLES), list(STYLES.values()))[0]
    profile = rng.choices(("lan", "local", "wan"), (12, 6, 1))[0]
    latency = LATENCIES["wan" if profile == "wan" or rng.random() < 0.15 else "lan"]
    nodes = NODES_MIN + int((NODES_MAX - NODES_MIN + 1) * rng.random() ** 2)  # small ones more often
    copies = rng.choice((0.0, 0.0, 0.05, 0.3))
    faults: list[str] = []
    if style == "quiet":
        link = Link(latency, copies=copies)
        pauses_s = (1.0, 1.0)
    elif style == "restarts":
        link = Link(latency, loss=rng.choice((0.0, 0.0, 0.01, 0.05)), copies=copies)
        pauses_s = (0.5, 3.0)
        usual = rng.choice(("wipe", "crash", "move"))
        others = [kind for kind in (*RESTARTS, *OTHER_FAULTS) if kind != usual]
        faults = [usual, *rng.sample(others, rng.randrange(3))]
    else:
        loss = rng.choice((0.0, 0.0, 0.01, 0.05, 0.1, 0.2))
        spikes = rng.choice((0.0, 0.0, 0.01, 0.1))
        link = Link(latency, loss=loss, copies=copies, spikes=spikes)
        pauses_s = (1.0, 8.0)
        faults = rng.sample(FAULTS, rng.randrange(2, 9))
    rollouts = of_rollouts.random() < ROLLOUTS or rollouts
    scenario = Scenario(
        seed=seed,
        nodes=nodes,
        seeds=rng.randrange(1, 4),
        profile=profile,
        link=link,
        encrypted=rng.random() < 0.2,
        compressed=rng.random() < 0.1,
        heads=rng.random() < 0.3,
        faults=tuple(faults),
        fault_pause_s=rng.uniform(*pauses_s),
        write_pause_s=rng.choice((0.2, 1.0, 4.0)),
        large=of_writes.choice((0.0, 0.0, 0.0, 0.3, 1.0)),
        confirmed=of_writes.choice((0.0, 0.0, 0.5)),
        faults_s=rng.uniform(15.0, 45.0),
        rollouts=rollouts,
        parts=not rollouts and Random(f"{seed} parts").random() < PARTS,
        hands_off=seed % 100 in HAND_OFFS,
    )
    if seed % 100 in UPGRADES and not rollouts:
        of_upgrade = Random(f"{seed} old hosts")
        upgrade_s = scenario.faults_s * of_upgrade.choice((0.3, 0.6, 0.6, 1.5))
        parts = scenario.parts or of_upgrade.random() < PARTS  # only writes of single keys show a faulty merge
        scenario = replace(scenario, old=of_upgrade.choice((0.1, 0.5, 1.0)), upgrade_s=upgrade_s, parts=parts)
    if scenario.parts:  # what an original program pushes is a whole value
        scenario = replace(scenario, faults=tuple(kind for kind in scenario.faults if kind != "leap"))
    # Every plain write ends a rollout.
    return replace(scenario, write_pause_s=of_rollouts.choice((5.0, 20.0, 60.0))) if rollouts else scenario
