"""A document close to the size limit on real nodes. tests/conformance has the same story for all languages."""

import json
import os
import sys

import pytest
import pytest_twisted

from onevalue.document.values import VALUE_SIZE_DEFAULT, canonical
from onevalue.replication.bootstrap import OVERTIME_MAX_S
from tests.lab.command_process import printed
from tests.lab.processes import Process
from tests.lab.sandbox import SEEN_WITHIN_S, Node
from tests.lab.secured_processes import ADMIN, token_file
from tests.support.flags.company import CUSTOMERS, OUTSIDER, company, yaml_of
from tests.support.waiting import at_once, eventually

PROGRAM = """
import sys, time, onevalue
flags, last = onevalue.watch(), None
while True:
    results = [flags.enabled("shop.checkout", default=None), flags.enabled("shop.search", default=None)]
    results += [flags.enabled("shop.loyalty", user, default=None) for user in sys.argv[1:]]
    if results != last:
        print("".join({True: "1", False: "0", None: "-"}[result] for result in results), flush=True)
    last = results
    time.sleep(0.05)
"""


class Company:
    """Nodes with a token file, in network namespaces."""

    def __init__(self, sandbox, network):
        self.hosts = {}
        self._sandbox = sandbox
        self._network = network
        self._options = ["--token-file", str(token_file(sandbox, f"write {ADMIN}"))]
        self._admin = sandbox.directory / "admin.token"
        self._admin.touch(0o600)
        self._admin.write_text(ADMIN)

    async def start(self, name, join=()):
        self.hosts[name] = host = self._network.host()
        addresses = [node.host for node in join]
        directory = self._sandbox.directory
        node = Node(name, host.address, directory, join=addresses, options=self._options, machine=host)
        self._sandbox.nodes.append(node)
        return await node.start()

    async def command(self, node, *arguments):
        options = ["--token-file", str(self._admin), "--timeout", "30"]  # a busy machine stalls nodes with 1 MiB
        return await printed(node, self._sandbox, *arguments, *options)

    def program(self, node):
        """Start a program that prints its results for checkout, search, a customer and the outsider."""
        command = [sys.executable, "-c", PROGRAM, CUSTOMERS[-1], OUTSIDER]
        environ = {"PATH": os.environ["PATH"], "ONEVALUE_URL": node.url}
        directory = self._sandbox.directory
        log = directory / "program.log"  # the client logs a warning if it reconnects before the restore
        return Process(f"program at {node.name}", command, environ, directory, machine=node.machine, stderr=log)


async def reads(program, results):
    async def check():
        program.assert_running()
        assert program.output.split()[-1:] == [results], program.output
        return True

    await eventually(check, SEEN_WITHIN_S, f"{program.name} reads {results}")


async def has_everywhere(node, document):
    """Wait until the API, the value file and the value directory have the document."""

    async def check():
        has_value = (await node.value())["value"] == document
        has_file = json.loads((node.directory / f"{node.name}.value").read_bytes()) == document
        has_key = json.loads((node.directory / f"{node.name}.values" / "shop").read_bytes()) == document["shop"]
        return has_value and has_file and has_key

    await eventually(check, SEEN_WITHIN_S, f"{node.name} has the document")


@pytest_twisted.ensureDeferred
async def test_a_company_survives_a_rollout_a_partition_a_new_member_and_a_restore(sandbox, network):
    document = company()
    document["shop"] |= {"checkout": True, "search": False}
    assert len(canonical(document)) > 0.85 * VALUE_SIZE_DEFAULT
    (sandbox.directory / "company.yaml").write_text(yaml_of(document))
    fleet = Company(sandbox, network)
    one = await fleet.start("n1")
    two = await fleet.start("n2", join=[one])
    await one.sees({"n2": "alive"})

    await fleet.command(one, "apply", "company.yaml")
    await has_everywhere(two, document)
    program = fleet.program(two)
    await reads(program, "1010")

    await fleet.command(one, "rollout", ".shop.search=true", "--stages", "n2,100%", "--every", "1s")
    await reads(program, "1110")

    network.partition([fleet.hosts["n1"]], [fleet.hosts["n2"]])
    await at_once(
        fleet.command(one, "set", ".shop.checkout=false"),
        fleet.command(two, "set", f'.segments.customers.users."{OUTSIDER}"=true'),
    )
    await reads(program, "1111")
    network.heal([fleet.hosts["n1"]], [fleet.hosts["n2"]])
    await reads(program, "0111")
    document["shop"] |= {"checkout": False, "search": True}
    document["segments"]["customers"]["users"][OUTSIDER] = True
    await has_everywhere(one, document)

    three = await fleet.start("n3", join=[one])
    await has_everywhere(three, document)
    await fleet.command(three, "backup", "company.backup")
    await at_once(*(node.kill() for node in (one, three)))
    await two.kill()
    (sandbox.directory / "n2").rename(sandbox.directory / "lost")
    two.join = ()
    await two.start()
    await fleet.command(two, "restore", "company.backup")
    await has_everywhere(two, document)
    await fleet.command(two, "set", ".shop.search=false")
    await reads(program, "0011")

    assert program.output.split()[-5:] == ["1010", "1110", "1111", "0111", "0011"]
    assert [node.name for node in sandbox.nodes if "Traceback" in node.output] == []


@pytest_twisted.ensureDeferred
async def test_a_new_member_gets_the_document_over_a_slow_link(sandbox, network):
    (sandbox.directory / "company.json").write_bytes(canonical(company()))
    fleet = Company(sandbox, network)
    one = await fleet.start("n1")
    await fleet.command(one, "set", "@company.json")
    shaping = "qdisc add dev eth0 root tbf rate 2mbit burst 16kb latency 200ms"
    fleet.hosts["n1"].run("tc", *shaping.split())
    await has_everywhere(await fleet.start("n2", join=[one]), company())


@pytest.mark.parametrize("size", [1, 3])
@pytest_twisted.ensureDeferred
async def test_an_empty_node_is_not_ready_before_a_slow_transfer_ends(sandbox, network, size):
    (sandbox.directory / "company.json").write_bytes(canonical(company()))
    fleet = Company(sandbox, network)
    one = await fleet.start("n1")
    await fleet.command(one, "set", "@company.json")
    for number in range(1, size):
        await fleet.start(f"n{number + 1}", join=[one])
    host = network.host()
    network.router.run("tc", *f"qdisc add dev {host.link} root tbf rate 800kbit burst 16kb latency 200ms".split())
    new = sandbox.node("new", join=[one], host=host.address, machine=host)
    await new.start(ready=False)

    async def explains_the_wait():
        return "waits beyond --join-timeout" in (await new.call("GET", "/readyz")).text

    await eventually(explains_the_wait, SEEN_WITHIN_S, "/readyz explains the wait")
    await eventually(new.is_ready, 2 * OVERTIME_MAX_S, "the new node is ready")
    assert new.first_line("ready for writes").endswith(" responded")
