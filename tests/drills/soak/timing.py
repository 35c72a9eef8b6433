"""The gossip timing of the drill's nodes, as options for real nodes and as settings for the simulator."""

from dataclasses import dataclass, replace

from onevalue.node.config import PROFILES


@dataclass(frozen=True, slots=True)
class Timing:
    profile: str
    overrides: dict[str, float | bool]

    def options(self):
        options = ["--profile", self.profile]
        for name, value in self.overrides.items():
            options += ["--setting", f"{name}={str(value).lower()}"]
        return options

    def swim_settings(self):
        return replace(PROFILES[self.profile], **self.overrides)


TIMINGS = {
    "default": Timing("lan", {}),
    # After a partition, gossip runs at its full rate on all nodes. That rate must fit in a fiftieth of a core.
    "slow": Timing("wan", {"gossip_interval_s": 1.0, "gossip_nodes": 2, "compression": False}),
}
