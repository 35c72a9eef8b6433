"""Mark the data directory of a node that has turned out to be a copy of a running node, and refuse to start on it.

Without the mark, the copy would start again, and could then take the name while the original restarts. The mark is a
file with the node's name, so another `--name` is not refused, and an operator can delete the mark.
"""

from contextlib import suppress
from pathlib import Path

from twisted.application.service import Service
from twisted.logger import Logger

from onevalue.common.errors import ConfigError
from onevalue.common.files.atomic import replace_file
from onevalue.common.membership.interface import IEngine
from onevalue.common.monitoring.log_text import reason
from onevalue.common.signals import Signal
from onevalue.gossip.service import GossipService
from onevalue.node.options.config import NodeConfig

MARK_NAME = "name-taken"

_LOG = Logger(namespace="onevalue")


def refuse_marked_copy(directory: Path, name: str) -> None:
    """Raise ConfigError if the directory is marked as a copy of the node with this name."""
    with suppress(OSError):  # opening the journal reports an unusable directory
        if (directory / MARK_NAME).read_bytes() == name.encode():
            raise ConfigError(_refusal(directory, name))


def _refusal(directory: Path, name: str) -> str:
    return (
        f"{directory} is a copy: another node was running as {name}, and this directory's writes could undo a kill"
        f" switch. Give this node another --name. To replace {name} instead, stop that node permanently, and delete"
        f" {directory / MARK_NAME}"
    )


class CopyMark(Service):
    """Writes the mark.

    Attributes:
        marked: sent once the mark is on disk, so that the process can exit. Until then the node stays suspended.
    """

    name = "copy mark"

    def __init__(self, config: NodeConfig, engine: IEngine) -> None:
        self.marked: Signal[[]] = Signal(lambda _: _LOG.failure("internal error after marking a copy"))
        self.is_copy = False
        self._node_name = config.name
        directory = config.data_dir
        if directory is not None and isinstance(engine, GossipService):  # Serf agents vote on a duplicate name
            engine.observe_members(lambda: self._check(engine, directory))

    def _check(self, engine: GossipService, directory: Path) -> None:
        if self.is_copy or not engine.is_copy:
            return
        self.is_copy = True
        mark = directory / MARK_NAME
        try:
            replace_file(mark, self._node_name.encode())  # this blocks, but the node serves nothing that is urgent
        except OSError as error:
            _LOG.error("cannot write {mark}, so this copy stays suspended: {why}", mark=str(mark), why=reason(error))
            return
        _LOG.critical("{why}", why=_refusal(directory, self._node_name))
        self.marked.send()
