"""The `--value-file` and `--value-dir` feature."""

from collections.abc import Sequence
from typing import Any

from twisted.internet.defer import Deferred, gatherResults

from onevalue.common.scheduling.deferreds import Waiters
from onevalue.features.files.value_dir import ValueDir
from onevalue.node.assembly import Parts
from onevalue.node.cluster.join_targets import join_targets
from onevalue.node.feature import Feature
from onevalue.node.options.config import NodeConfig
from onevalue.node.runtime import Runtime
from onevalue.node.sync_gate import SYNC_WAIT_MAX_S, SyncGate
from onevalue.node.value_file import FILE_READERS, HEALTHY_HELP, ValueFile
from onevalue.web.openapi.builders import Description


def feature(config: NodeConfig, runtime: Runtime, parts: Parts) -> Feature:
    kinds = {"value_file": (ValueFile, config.value_file), "value_dir": (ValueDir, config.value_dir)}
    copies = {
        name: kind(reactor=runtime.reactor, store=parts.store, path=path)
        for name, (kind, path) in kinds.items()
        if path is not None
    }
    has_peers = bool(join_targets(config, runtime))
    gate = FilesGate(parts, [*copies.values()], has_peers=has_peers, join_timeout_s=config.join_timeout_s)
    return Feature(
        copies=[gate],
        status=lambda: {name: copy.status() for name, copy in copies.items()},
        description=lambda: Description(
            status={"value_dir": {"type": "object", "description": "the path, health and tag of --value-dir"}}
        ),
        gauges=lambda: {
            f"onevalue_{name}_healthy": (HEALTHY_HELP, copy.problem is None) for name, copy in copies.items()
        },
        written=gate.written,
        checks=[copy.problems for copy in copies.values()],
        advisory_checks=[copy.advisories for copy in copies.values()],
        readers=[FILE_READERS],
    )


class FilesGate(SyncGate):
    """Starts to write the files once the node has caught up. Its stored document may lack a kill switch."""

    def __init__(self, parts: Parts, files: Sequence[ValueFile], *, has_peers: bool, join_timeout_s: float) -> None:
        super().__init__(parts, has_peers=has_peers, join_timeout_s=join_timeout_s)
        self._files = files
        self._readers: Waiters[None] = Waiters()
        self.freshness.caught_up.connect(self._open)
        if self.freshness.has_caught_up:
            self._open()

    def written(self) -> Deferred[Any]:
        """Like `ValueFile.written`, but first wait for the sync. A script that ran earlier would read the old file."""
        if self.freshness.has_caught_up:
            return self._all_written()
        opened = self._readers.wait().addTimeout(SYNC_WAIT_MAX_S, self._clock, lambda *_: None)
        return opened.addCallback(lambda _: self._all_written())

    def _all_written(self) -> Deferred[Any]:
        return gatherResults([file.written() for file in self._files], consumeErrors=True)

    def _open(self) -> None:
        for file in self._files:
            file.setServiceParent(self)
        self._readers.fire(None)
