"""What `--value-file` and `--value-dir` bring to a node."""

from collections.abc import Iterator

from twisted.internet.defer import gatherResults

from onevalue.common.problems import Problem
from onevalue.features.files.value_dir import ValueDir
from onevalue.features.files.value_file import ValueFile
from onevalue.node.assembly import Parts
from onevalue.node.config import NodeConfig
from onevalue.node.feature import Feature
from onevalue.node.world import World

HEALTHY = "1: the last write of the value into this place succeeded."


def feature(config: NodeConfig, world: World, parts: Parts) -> Feature:
    """Return what keeps the value in the file, in the folder, or in both."""
    kinds = {"value_file": (ValueFile, config.value_file), "value_dir": (ValueDir, config.value_dir)}
    copies = {
        name: kind(reactor=world.reactor, store=parts.store, path=path)
        for name, (kind, path) in kinds.items()
        if path is not None
    }

    def stale_copies() -> Iterator[Problem]:
        for copy in copies.values():
            if copy.problem is not None:
                text = f"the {copy.name} of {config.name} is old: {copy.problem.rstrip('. ')}"
                yield Problem(text, "fix its directory: the node retries by itself", here=True)

    parts.health.checks.append(stale_copies)
    return Feature(
        copies=[*copies.values()],
        status=lambda: {name: copy.status() for name, copy in copies.items()},
        gauges=lambda: {f"onevalue_{name}_healthy": (HEALTHY, copy.problem is None) for name, copy in copies.items()},
        written=lambda: gatherResults([copy.written() for copy in copies.values()], consumeErrors=True),
    )
