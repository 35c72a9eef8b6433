"""A complete node whose Serf agent is missing still starts, accepts writes and reloads its keys."""

import shutil
import tempfile
from base64 import b64encode
from pathlib import Path
from typing import Any

from twisted.internet import reactor as _reactor
from twisted.internet.defer import inlineCallbacks
from twisted.internet.task import deferLater
from twisted.trial.unittest import TestCase

from onevalue.gossip.agent.engine import AgentEngine
from onevalue.node.options.config import NodeConfig
from onevalue.node.options.parser import Options
from onevalue.node.real_runtime import KEYRING_NAME
from onevalue.node.reloading import Reloader
from onevalue.replication.broadcaster import Broadcaster
from tests.support.node.whole_node import build_node
from tools.loopback import refusing_port

reactor: Any = _reactor
OLD, NEW = bytes(range(16)), bytes(range(32))


class NodeBesideAgentTests(TestCase):
    """Trial itself checks that no port, connection or delayed call is left."""

    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="onevalue-"))
        self.addCleanup(shutil.rmtree, self.directory)
        self.file = self.directory / "cluster.key"
        self.put(OLD)

    def put(self, *keys: bytes) -> None:
        self.file.write_text("".join(f"{b64encode(key).decode()}\n" for key in keys))
        self.file.chmod(0o600)

    def start(self) -> Any:
        options = Options({})
        unreachable = f"127.0.0.1:{refusing_port()}"
        arguments = ["--engine", "agent", "--agent", unreachable, "--name", "n1", "--http", "tcp:0:interface=127.0.0.1"]
        arguments += ["--key-file", str(self.file), "--data-dir", str(self.directory / "n1"), "--join-timeout", "0.05"]
        options.parseOptions([*arguments, "--debug-interval", "0"])
        config: NodeConfig = options["config"]
        node = build_node(config)
        self.addCleanup(node.stopService)
        node.privilegedStartService()
        node.startService()
        return node

    @staticmethod
    def part(node: Any, kind: type) -> Any:
        [found] = [each for each in node if isinstance(each, kind)]
        return found

    def keys(self, node: Any) -> tuple[bytes, ...]:
        keys: tuple[bytes, ...] = self.part(node, Broadcaster)._exchange_states.args[1].envelope.keyring.keys
        return keys

    @inlineCallbacks
    def test_it_starts_and_takes_writes_without_its_agent(self) -> Any:
        node = self.start()
        writer = node.parts.writer
        while writer.not_ready is not None:
            yield deferLater(reactor, 0.02, lambda: None)
        state = yield writer.write(7)
        assert state.value == 7
        assert "is unavailable" in self.part(node, AgentEngine).problem()

    def test_keys_come_from_the_key_file_and_are_reloaded_on_sighup(self) -> None:
        (self.directory / "n1").mkdir(mode=0o700)
        kept = self.directory / "n1" / KEYRING_NAME
        kept.write_text(f'["{b64encode(NEW).decode()}"]')
        kept.chmod(0o600)
        node = self.start()
        assert self.keys(node) == (OLD,)
        reloading = self.part(node, Reloader)
        self.put(OLD, NEW)
        reloading.reload()
        assert self.keys(node) == (OLD, NEW)
        self.file.write_text("nonsense")
        reloading.reload()
        assert self.keys(node) == (OLD, NEW)
