"""The hosts of docs/guides/production.md, set up with that page's commands, and an operator's shell.

Nodes, HAProxy and Prometheus are real. Each host has its own network and /etc. The rest is in stand_ins/.
"""

import json
import shlex
import shutil
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from tests.lab.certificates import Authority
from tests.lab.namespaces import PATH
from tests.lab.network import Network
from tests.lab.node_provider import link_packages
from tests.lab.processes import Process, environment
from tests.lab.programs import LIKE_SYSTEMD_S, Program
from tests.support.manual.blocks import ROOT, block
from tests.support.waiting import until

NODES = ("n1.flags.example", "n2.flags.example", "n3.flags.example")
SPARE = "n4.flags.example"
LOOPBACK = "local.flags.example"
MONITOR = "monitor.example"
PROXY = "flags.example"
ADDRESSES = {name: f"10.0.0.{number}" for number, name in enumerate([*NODES, SPARE, MONITOR, PROXY], 1)}
OPERATOR = "10.0.0.20"
APPLICATIONS = {"python-app": "10.0.0.31", "node-app": "10.0.0.32"}
STEP_TIME_MAX_S = 240
START_TIME_MAX_S = 90

_STAND_INS = Path(__file__).with_name("stand_ins")
_SYSTEM_FILES = ("alternatives", "group", "ld.so.cache", "nsswitch.conf", "passwd", "ssl/openssl.cnf")

_READERS = {
    "python-app": (
        "python -uc",
        """
import onevalue
flags = onevalue.watch(default={}, name="python-app")
for _ in flags:
    print(flags.get("shop.flips", -1))
""",
    ),
    "node-app": (
        "node --input-type=module -e",
        """
import { OpenFeature } from "@openfeature/server-sdk";
import { OneValueProvider } from "onevalue-provider";
await OpenFeature.setProviderAndWait(new OneValueProvider({ name: "node-app" }));
setInterval(async () => console.log(await OpenFeature.getClient().getNumberValue("shop.flips", -1)), 200);
""",
    ),
}

_FLIPPING = """
for ((flips = 1; ; flips++)); do
    sleep 1 &
    ((flips % 2)) && checkout=false || checkout=true
    for url in ${URLS//,/ }; do
        curl -fsS -m 3 -o /dev/null --cacert trusted.pem --oauth2-bearer "$(cat ann.token)" -X PATCH \
            -d '{"shop": {"checkout": '$checkout', "flips": '$flips'}}' $url/v1/value && echo $flips && break
    done
    wait
done
"""


class Outcome(NamedTuple):
    status: int
    output: str


class Counter(Program):
    """A program that prints how often the switch has flipped. `counts` has each number with its time."""

    def __init__(self, *arguments) -> None:
        super().__init__(*arguments)
        self.counts: list[tuple[int, float]] = []

    def on_line(self, line: str) -> None:
        self.counts.append((int(line), time.monotonic()))

    @property
    def latest(self) -> int:
        return self.counts[-1][0] if self.counts else -1


class Production:
    """Three nodes with or without a central proxy, two applications, and a switch that flips every second.

    Attributes:
        runs: the successive processes of each application.
    """

    def __init__(self, directory: Path, network: Network, cleanup: ExitStack, *, has_proxy: bool) -> None:
        self.has_proxy = has_proxy
        self.directory = directory
        self.runs: dict[str, list[Counter]] = {name: [] for name in APPLICATIONS}
        self._network = network
        self._cleanup = cleanup
        self._services: dict[tuple[str, str], Program] = {}
        path = f"{_STAND_INS}:{Path(sys.executable).parent}:{PATH}"
        self._environ = environment(directory) | {"PATH": path, "HOSTS": str(directory)}
        self._create_hosts()
        self._follow_the_guide()
        if has_proxy:
            self._add_proxy()
        self._urls = self.run("echo $ONEVALUE_URL").strip()
        self.writer = self._start_counter("writer", OPERATOR, f"URLS={self._urls}{_FLIPPING}")
        for name in APPLICATIONS:
            self.deploy(name)

    def ssh(self, host: str, code: str) -> Outcome:
        process = Process(code, ["ssh", host, f"set -e\n{code}"], self._environ, self.directory)
        self._cleanup.callback(process.close)
        process.close_input()
        status = process.wait(STEP_TIME_MAX_S)
        with (self.directory / "operator.log").open("a") as log:
            log.write(f"--- {time.strftime('%X')} {host}, status {status}\n{code}\n{process.output}")
        return Outcome(status, process.output)

    def attempt(self, code: str) -> Outcome:
        """Run code in the operator's session, which keeps its variables."""
        variables = "NODES MONITOR PROXY NEW_NODE KIND ${!ONEVALUE_@}"
        save = f"{{ declare -p {variables} || true; }} > session 2> /dev/null"
        return self.ssh(OPERATOR, f". ./session; trap '{save}' EXIT\n{code}")

    def run(self, code: str, host: str | None = None) -> str:
        outcome = self.attempt(code) if host is None else self.ssh(host, code)
        assert outcome.status == 0, f"{code}\n{outcome.output}"
        return outcome.output

    def deploy(self, name: str) -> None:
        """Start an application with the current read token, and then stop its previous process."""
        token = (self.directory / OPERATOR / "production/onevalue-read.token").read_text().strip()
        interpreter, source = _READERS[name]
        variables = f"ONEVALUE_URL={self._urls} ONEVALUE_CA_FILE=trusted.pem ONEVALUE_TOKEN={token}"
        run = self._start_counter(name, APPLICATIONS[name], f"{variables} exec {interpreter} {shlex.quote(source)}")
        if self.runs[name]:
            self.runs[name][-1].stop(grace_s=5)
        self.runs[name].append(run)

    def issue_proxy_certificate(self, name: str) -> Path:
        """Give the operator proxy.crt and proxy.key, from a new CA. Return the CA's file."""
        authority = Authority.new(self.directory / OPERATOR, name)
        authority.pair("proxy", PROXY)
        return authority.file

    def issue_node_certificate(self) -> Path:
        """Give the operator onevalue.crt and onevalue.tls-key, from a new CA. Return the CA's file."""
        for words in ("-out ca.pem", "/CN=nodes"):
            self.run(block("operations/security.md", words), OPERATOR)
        return self.directory / OPERATOR / "ca.pem"

    def trust(self, ca_file: Path, *hosts: str) -> None:
        for host in hosts:
            with (self.directory / host / "trusted.pem").open("a") as file:
                file.write(ca_file.read_text())

    def lose_disk(self, host: str) -> None:
        """Kill a node, and leave its host as if the package had just been installed."""
        self.run("rm onevalue.wanted onevalue.pid", host)
        self._services[ADDRESSES[host], "onevalue"].process.close()
        home = self.directory / host
        for name in ("data", "credentials", "etc/systemd/system/onevalue.service.d"):
            shutil.rmtree(home / name)
        for path in home.glob("etc/onevalue*"):
            path.unlink()

    def query(self, expression: str) -> list[dict]:
        return json.loads(self.run(f"promtool query instant -o json http://127.0.0.1:9090 '{expression}'", MONITOR))

    def _start_counter(self, name: str, host: str, code: str) -> Counter:
        counter = Counter(name, ["ssh", host, code], self._environ, self.directory)
        counter.start()
        self._cleanup.callback(counter.stop)
        until(lambda: counter.latest > 0, START_TIME_MAX_S, f"{name} has started")
        return counter

    def _create_hosts(self) -> None:
        for name, address in ADDRESSES.items():
            (self.directory / name).symlink_to(address)
        for name in [*NODES, SPARE]:
            self._create_host(ADDRESSES[name], name.partition(".")[0], "onevalue")
        self._create_host(ADDRESSES[MONITOR], "monitor", "prometheus")
        self._create_host(ADDRESSES[PROXY], "proxy", "haproxy")
        self._create_host(OPERATOR, "laptop")
        for name, address in APPLICATIONS.items():
            self._create_host(address, name.replace("app", "host"))
        link_packages(self.directory / "node_modules")

    def _create_host(self, address: str, name: str, *services: str) -> None:
        home = self.directory / address
        for directory in ("default", "haproxy", "prometheus", "systemd/system"):
            (home / "etc" / directory).mkdir(parents=True)
        host = self._network.host(address)
        host.run("env", "-C", "/etc", "cp", "-a", "--parents", *_SYSTEM_FILES, str(home / "etc"))
        shutil.copy(ROOT / "deploy/onevalue.service", home / "etc/systemd/system")
        (home / "etc/hostname").write_text(f"{name}\n")
        records = "".join(f"{target} {dns_name}\n" for dns_name, target in ADDRESSES.items())
        (home / "etc/hosts").write_text(f"127.0.0.1 localhost {LOOPBACK}\n{address} {name}\n{records}")
        (home / "net").symlink_to(host.path)
        (home / "deploy").symlink_to(ROOT / "deploy")
        for service in services:
            command = ["ssh", address, f"exec systemctl run {service} >&2"]
            program = Program(f"{name}-{service}", command, self._environ, self.directory, pauses_s=LIKE_SYSTEMD_S)
            program.start()
            self._cleanup.callback(program.stop)
            self._services[address, service] = program

    def _follow_the_guide(self) -> None:
        guide = "guides/production.md"
        self.trust(self.issue_node_certificate(), OPERATOR, *APPLICATIONS.values())
        for words in ("--tls", "for host in"):
            self.run(block(guide, words), OPERATOR)
        self.run(f"for node in {' '.join(NODES)}; do ssh $node systemctl restart onevalue & done; wait", OPERATOR)
        self.run("touch session", OPERATOR)
        self.run(block(guide, "export ONEVALUE_URL") + "export ONEVALUE_CA_FILE=trusted.pem")
        until(lambda: self.attempt("onevalue status --check").status == 0, START_TIME_MAX_S, "the cluster is healthy")
        self.run("onevalue set .shop.checkout=true .shop.flips=0")
        self.run(block(guide, "token create ann"))
        self.run(f"cp ../{OPERATOR}/{{ca.pem,prometheus.token}} .", MONITOR)
        self.run(block(guide, "restart prometheus").replace("production/onevalue.ca.pem", "ca.pem"), MONITOR)

    def _add_proxy(self) -> None:
        self.trust(self.issue_proxy_certificate("first-year"), OPERATOR, *APPLICATIONS.values())
        self.run(f"cp ../{OPERATOR}/{{ca.pem,proxy.crt,proxy.key}} .", PROXY)
        self.run(block("operations/proxies.md", "restart haproxy"), PROXY)
        self.run(f"export ONEVALUE_URL=https://{PROXY}:8080")
