"""Which nodes may start. These tests build them as an embedding application does, and open no reachable port."""

from typing import Any

import pytest

from onevalue.common.errors import ConfigError
from onevalue.tap import Options, makeService
from tests.support.node.protection_cases import CASES, REACHABLE, named_in, with_secrets
from tests.support.node.whole_node import WholeNodeTestCase, reactor

ORIGINAL = {"ADVERTISE_ADDR": "192.0.2.1"}


class ProtectionTests(WholeNodeTestCase):
    def build(self, variables: dict[str, str], *arguments: str) -> Any:
        options = Options(with_secrets(variables, self.directory))
        options.parseOptions(["--name=n", f"--data-dir={self.directory / 'n'}", *arguments])
        node = makeService(options, reactor)
        self.addCleanup(node.parts.journal.close)
        return node

    def refusal(self, variables: dict[str, str], *arguments: str) -> str:
        with pytest.raises(ConfigError, match="does not start") as caught:
            self.build(variables, *arguments)
        return str(caught.value)

    async def store(self, value: object) -> None:
        node = self.start("n", host="127.0.0.1")
        await node.set(value)
        await node.stopService()

    def test_a_node_starts_only_with_each_protection_that_its_ports_need(self) -> None:
        for variables, lacking in CASES.values():
            if lacking:
                assert named_in(self.refusal(variables, "--no-journal")) == lacking, variables
            else:
                self.build(variables, "--no-journal")

    def test_an_application_can_try_again_with_the_same_directory(self) -> None:
        self.refusal(REACHABLE)
        self.build(REACHABLE, "--insecure")

    async def test_it_can_try_again_at_once_while_the_reactor_runs(self) -> None:
        await self.store(43)
        self.refusal(REACHABLE)
        node = self.build(REACHABLE, "--insecure")
        assert node.parts.journal.contents.state.value == 43

    def test_a_new_node_is_sent_to_init_first(self) -> None:
        refusal = self.refusal(REACHABLE, "--join=192.0.2.1,192.0.2.2")
        assert refusal.index("`onevalue init --join 192.0.2.1,192.0.2.2`") < refusal.index("--insecure")

    async def test_a_node_with_a_document_is_not_sent_to_init(self) -> None:
        await self.store(43)
        refusal = self.refusal(REACHABLE)
        assert refusal.index("ONEVALUE_INSECURE=yes") < refusal.index("Securing a running cluster")
        assert "onevalue init" not in refusal

    async def test_the_variables_of_the_original_exempt_a_number(self) -> None:
        await self.store(43)
        self.build(ORIGINAL)
        self.build({"CLUSTER_ADDR": "127.0.0.2", "ONEVALUE_HTTP": "tcp:8080"}, "--no-journal")

    async def test_they_do_not_exempt_keys(self) -> None:
        self.refusal(ORIGINAL, "--initial={}")
        await self.store({"checkout": False})
        self.refusal(ORIGINAL)

    def test_they_do_not_count_if_the_command_line_overrides_them(self) -> None:
        self.refusal(ORIGINAL, "--advertise=192.0.2.1")
