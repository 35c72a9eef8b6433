"""A node's warnings about its own name and exposure."""

import os
import random
from dataclasses import replace
from pathlib import Path
from socket import gethostname
from tempfile import TemporaryDirectory

from twisted.trial.unittest import SynchronousTestCase

from onevalue.common.files.data_directory import lock_directory
from onevalue.gossip.wire.encryption import Envelope, Keyring
from onevalue.node.monitoring import log_messages as self_report
from onevalue.node.monitoring.log_messages import (
    exposure,
    named_by_container,
    renamed,
)
from onevalue.node.options import parser as options
from onevalue.node.options.config import NodeConfig
from onevalue.store.journal.sqlite.database import FILE_NAME

CLOSED = NodeConfig(bind=("127.0.0.1", 7946))


class RenamedTests(SynchronousTestCase):
    def setUp(self) -> None:
        directory = TemporaryDirectory(prefix="onevalue-")
        self.addCleanup(directory.cleanup)
        self.home = Path(directory.name)
        self.old, self.new = self.home / "old", self.home / gethostname()
        self.old.mkdir()
        (self.old / FILE_NAME).touch()

    def test_the_directory_of_the_old_name_is_suggested(self) -> None:
        [sentence] = renamed(self.of(self.new))
        assert str(self.new) in sentence
        assert f"--data-dir {self.old}`" in sentence

    def test_an_existing_directory_gets_no_warning(self) -> None:
        assert renamed(self.of(None)) == renamed(self.of(self.home / "chosen")) == []
        assert renamed(replace(self.of(self.home / "n1"), name="n1")) == []
        lock = lock_directory(self.old)
        assert renamed(self.of(self.new)) == []
        os.close(lock)
        self.new.mkdir()
        (self.new / FILE_NAME).touch()
        assert renamed(self.of(self.new)) == []

    def test_a_node_on_another_port_is_not_a_rename(self) -> None:
        self.old.rename(self.home / f"{gethostname()}-7947")
        assert renamed(self.of(self.new)) == []

    def of(self, directory: Path | None) -> NodeConfig:
        return NodeConfig(name=gethostname(), advertise=("10.0.0.1", 7946), data_dir=directory)


class NamedByContainerTests(SynchronousTestCase):
    def test_a_container_id_as_name_gets_a_warning(self) -> None:
        warnings = []
        for host, name in (("0123456789ab", ""), ("0123456789ab", "web-1"), ("web-1", "")):
            self.patch(self_report, "gethostname", lambda host=host: host)
            self.patch(options, "gethostname", lambda host=host: host)
            config = NodeConfig(name=name or host, join=("10.0.0.2",), advertise=("10.0.0.1", 7946))
            warnings.append(named_by_container(config))
        assert [len(each) for each in warnings] == [1, 0, 0]
        assert "ONEVALUE_NAME" in warnings[0][0]


class ExposureTests(SynchronousTestCase):
    def test_gossip_is_open_without_a_key(self) -> None:
        opened = NodeConfig(bind=("0.0.0.0", 1))
        ring = Keyring([bytes(16)], random.randbytes)
        for config, envelope, words in [
            (CLOSED, Envelope(), []),
            (
                opened,
                Envelope(),
                ["neither encrypted nor authenticated: anyone who can reach it can join. To secure it"],
            ),
            (opened, Envelope(b"", ring, verify_incoming=False), ["--verify-incoming"]),
            (opened, Envelope(b"", ring, verify_outgoing=False), ["--verify-outgoing"]),
            (opened, Envelope(b"", ring), []),
        ]:
            sentences = exposure(config, envelope)
            assert [word in sentence for word, sentence in zip(words, sentences, strict=True)] == [True] * len(words)
