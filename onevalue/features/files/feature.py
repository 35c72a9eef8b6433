"""The `--value-file` and `--value-dir` feature."""

from twisted.internet.defer import gatherResults

from onevalue.features.files.value_dir import ValueDir
from onevalue.node.assembly import Parts
from onevalue.node.feature import Feature
from onevalue.node.options.config import NodeConfig
from onevalue.node.runtime import Runtime
from onevalue.node.value_file import FILE_READERS, HEALTHY_HELP, ValueFile
from onevalue.web.openapi.builders import Description


def feature(config: NodeConfig, runtime: Runtime, parts: Parts) -> Feature:
    kinds = {"value_file": (ValueFile, config.value_file), "value_dir": (ValueDir, config.value_dir)}
    copies = {
        name: kind(reactor=runtime.reactor, store=parts.store, path=path)
        for name, (kind, path) in kinds.items()
        if path is not None
    }
    return Feature(
        copies=[*copies.values()],
        status=lambda: {name: copy.status() for name, copy in copies.items()},
        description=lambda: Description(
            status={"value_dir": {"type": "object", "description": "the path, health and tag of --value-dir"}}
        ),
        gauges=lambda: {
            f"onevalue_{name}_healthy": (HEALTHY_HELP, copy.problem is None) for name, copy in copies.items()
        },
        written=lambda: gatherResults([copy.written() for copy in copies.values()], consumeErrors=True),
        checks=[copy.problems for copy in copies.values()],
        readers=[FILE_READERS],
    )
