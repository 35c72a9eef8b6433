"""Three-node clusters of OneValue, etcd and Consul for failover.py, each with its own command and watcher.

Every node and each of two watchers has a host of its own. Clients reach the nodes with TLS.

The peers get the settings with which they fail over soonest: short timeouts in their commands, which are repeated, and
`raft_multiplier = 1` for Consul, with a client agent on each host. Their clients choose their own servers, so their
samples vary more.
"""

import json
import re
from abc import ABC, abstractmethod
from collections.abc import Sequence
from pathlib import Path

from tests.lab.certificates import Authority
from tests.lab.every_option import KEY
from tests.lab.http_client import HTTP_PORT
from tests.lab.network import Host, Network
from tests.lab.nodes import ONEVALUE, ONEVALUE_RUN, NodeProcess
from tests.lab.processes import Process, environment
from tests.lab.releases import ROOT
from tests.support.waiting import until
from tools.bench import peers
from tools.bench.processes import TIMEOUT_S

NODE_COUNT = 3
SETUP_POLL_S = 0.5
PEER_COMMAND_TIME_MAX = "1s"  # a peer's command may hang at the failed node, so the operator soon tries again
TOKEN = "write-token-of-benchmarks"


class Cluster(ABC):
    """One system on a network of its own, which ends all its processes when it is closed.

    Attributes:
        hosts: those of the nodes. After `start`, the first is our clients' first URL, or a peer's leader.
        client_hosts: those of the watchers. The operator types at the first.
        environ: the variables of all processes.
    """

    def __init__(self, network: Network, directory: Path) -> None:
        self.network = network
        self.directory = directory
        self.hosts = [network.host() for _ in range(NODE_COUNT)]
        self.client_hosts = [network.host(), network.host()]
        self.processes: dict[Host, Process] = {}
        self.environ = environment(directory)
        self._addresses = [host.address for host in self.hosts]
        self._urls = [f"https://{address}:{HTTP_PORT}" for address in self._addresses]
        self._authority = Authority.new(directory)
        self._pair = self._authority.pair("nodes", *self._addresses)

    @abstractmethod
    def start(self) -> None:
        """Start the nodes, and wait until they have the switch, turned on."""

    @abstractmethod
    def switch_off(self) -> Sequence[str]:
        """Return the command that turns the switch off."""

    @abstractmethod
    def watcher(self, host: Host, /) -> Sequence[str]:
        """Return the command that prints a line for each value of the switch, for one of `client_hosts`."""

    @abstractmethod
    def is_off(self, line: str) -> bool:
        """Return whether a line of the watcher shows the switch turned off."""

    def type(self, command: Sequence[str]) -> Process:
        """Start a command on the operator's host."""
        return Process("operator", command, self.environ, self.directory, machine=self.client_hosts[0])

    def _until_success(self, *command: str) -> str:
        """Repeat a command until it succeeds, and return its output."""
        runs: list[Process] = []

        def succeeds() -> bool:
            runs.append(self.type(command))
            if runs[-1].wait(TIMEOUT_S) != 0:
                raise ConnectionError(runs[-1].output)
            return True

        until(succeeds, TIMEOUT_S, " ".join(command), SETUP_POLL_S)
        return runs[-1].output

    def _spawn(self, host: Host, command: Sequence[str]) -> None:
        log = self.directory / f"{host.address}.log"
        self.processes[host] = Process("server", command, self.environ, self.directory, machine=host, stdout=log)

    def _put_first(self, address: str) -> None:
        self.hosts.sort(key=lambda host: host.address != address)


class OneValueCluster(Cluster):
    """Nodes with a key and tokens. All clients have three URLs."""

    def __init__(self, network: Network, directory: Path) -> None:
        super().__init__(network, directory)
        self.environ["PYTHONPATH"] = str(ROOT)

    def start(self) -> None:
        for name, text in {"key": KEY, "tokens": f"write {TOKEN}\nread read-token-of-benchmarks\n"}.items():
            (self.directory / name).touch(0o600)
            (self.directory / name).write_text(text, "ascii")
        for number, host in enumerate(self.hosts, 1):
            options = ["--key-file", "key", "--token-file", "tokens", "--cluster-size", str(NODE_COUNT)]
            options += ["--cluster-name", "production"]
            options += ["--ca-file", str(self._authority.file), "--http", self._pair.endpoint(host.address, HTTP_PORT)]
            node = NodeProcess(
                f"n{number}", host.address, self.directory, self._addresses, options, launcher=ONEVALUE_RUN
            )
            self._spawn(host, node.command())
        for host in self.hosts:
            until(lambda host=host: host.reaches(host.address, HTTP_PORT), TIMEOUT_S, "a node listens")
        self.environ["ONEVALUE_URL"] = ",".join(self._urls)
        self.environ["ONEVALUE_TOKEN"] = TOKEN
        self.environ["ONEVALUE_CLUSTER_NAME"] = "production"  # as `init` prints it
        self.environ["ONEVALUE_CA_FILE"] = str(self._authority.file)
        self._until_success(*ONEVALUE, "set", ".shop.checkout=true", "--ack", str(NODE_COUNT))

    def switch_off(self) -> Sequence[str]:
        return [*ONEVALUE, "flag", ".shop.checkout", "off"]

    def watcher(self, host: Host, /) -> Sequence[str]:
        """One watcher begins at the command's node, and one at the last. So the write must leave its node."""
        urls = self._urls if host is self.client_hosts[0] else reversed(self._urls)
        return [*ONEVALUE, "watch", "--url", ",".join(urls)]

    def is_off(self, line: str) -> bool:
        return '"checkout":false' in line.replace(" ", "")


class EtcdCluster(Cluster):
    """The clients have all three endpoints, and choose among them."""

    def start(self) -> None:
        tls = ["--cert-file", str(self._pair.certificate), "--key-file", str(self._pair.key)]
        for host, url in zip(self.hosts, self._urls, strict=True):
            self._spawn(host, [*peers.etcd_member(host.address, self._addresses, self.directory, url), *tls])
        self.environ["ETCDCTL_ENDPOINTS"] = ",".join(self._urls)
        self.environ["ETCDCTL_CACERT"] = str(self._authority.file)
        self._until_success("etcdctl", "put", "checkout", "true")
        members = json.loads(self._until_success("etcdctl", "endpoint", "status", "--write-out=json"))
        for member in members:
            if member["Status"]["leader"] == member["Status"]["header"]["member_id"]:
                self._put_first(self._addresses[self._urls.index(member["Endpoint"])])

    def switch_off(self) -> Sequence[str]:
        return ["etcdctl", f"--command-timeout={PEER_COMMAND_TIME_MAX}", "put", "checkout", "false"]

    def watcher(self, _host: Host, /) -> Sequence[str]:
        """It exits at a server without a leader. With `--rev`, its next run misses nothing."""
        return ["etcdctl", "--keepalive-timeout=1s", "watch", "--rev=1", "checkout"]

    def is_off(self, line: str) -> bool:
        return line == "false"


class ConsulCluster(Cluster):
    """Each client uses the agent on its host, which chooses among the servers."""

    def start(self) -> None:
        client_tls = [f'-hcl=ca_file = "{self._authority.file}"', "-hcl=verify_outgoing = true"]
        server_tls = [f'-hcl=cert_file = "{self._pair.certificate}"', f'-hcl=key_file = "{self._pair.key}"']
        for host in [*self.hosts, *self.client_hosts]:
            command = [*peers.consul_agent(host.address, self._addresses, self.directory), *client_tls]
            if host in self.hosts:
                command += server_tls
            self._spawn(host, command)
        self._until_success("consul", "kv", "put", "checkout", "true")
        until(self._find_leader, TIMEOUT_S, "all of Consul's servers vote", SETUP_POLL_S)

    def _find_leader(self) -> bool:
        servers = self._until_success("consul", "operator", "raft", "list-peers")
        leader = re.search(r"(\S+):8300 +leader", servers)
        if leader is None or len(re.findall(r"(?:leader|follower) +true", servers)) < NODE_COUNT:
            return False
        self._put_first(leader[1])
        return True

    def switch_off(self) -> Sequence[str]:
        """It has no timeout of its own, and ignores SIGTERM."""
        return ["timeout", "--signal=KILL", PEER_COMMAND_TIME_MAX, "consul", "kv", "put", "checkout", "false"]

    def watcher(self, _host: Host, /) -> Sequence[str]:
        """With `-stale`, a server responds without its leader."""
        return ["consul", "watch", "-type=key", "-key=checkout", "-stale", "-shell=false", "cat"]

    def is_off(self, line: str) -> bool:
        return '"Value":"ZmFsc2U="' in line  # "false" in base64
