"""The pods of the Kubernetes manifests as processes, with the command lines and variables of their containers."""

import os
import shutil
import sys
from pathlib import Path

import pytest
import pytest_twisted

from onevalue.node.options.config import OPTIONS
from tests.lab.command_process import NOBODY, printed
from tests.lab.processes import Process
from tests.lab.sandbox import SEEN_WITHIN_S, START_WITHIN_S, Node, free_address
from tests.support.project.manifests import (
    DAEMON_SET,
    GUIDE,
    STATEFUL_SET,
    command_of,
    container_of,
    documented_overlay,
    environment_of,
    object_in,
)
from tests.support.skips import skip_if_missing
from tests.support.waiting import at_once, eventually

ONLY_THE_MANIFEST = [each.name for each in OPTIONS.values()]
UNRESOLVED = "its name does not resolve"
SERVICE_ADDRESS = "10.77.200.1"

PROGRAM = """
import threading
from openfeature import api
from openfeature.contrib.provider.flagd import FlagdProvider
from openfeature.event import ProviderEvent

changed, last = threading.Event(), None
api.add_handler(ProviderEvent.PROVIDER_CONFIGURATION_CHANGED, lambda _: changed.set())
api.set_provider_and_wait(FlagdProvider())
while True:
    if (step := api.get_client().get_string_value("step", "default")) != last:
        print(last := step)
    changed.wait(0.05)
    changed.clear()
"""


class NameServer:
    """The cluster's DNS: a hosts file, which a process sees in a mount namespace. No lookup goes further."""

    def __init__(self, directory):
        self._hosts, switch = directory / "hosts", directory / "nsswitch.conf"
        self._hosts.touch()
        switch.write_text("hosts: files\n")
        mounts = 'mount --bind "$0" /etc/hosts && mount --bind "$1" /etc/nsswitch.conf && shift && exec "$@"'
        self.prefix = ("unshare", "--mount", "sh", "-c", mounts, str(self._hosts), str(switch))

    def publish(self, records):
        self._hosts.write_text("".join(f"{address} {name}\n" for name, address in records))


class Pod(Node):
    def schedule(self, container, address, prefix):
        """Prepare the next run, which keeps the pod's name and volume."""
        self.container, self.host, self.prefix, self.without = container, address, prefix, ONLY_THE_MANIFEST
        fields = {"metadata.name": self.name, "spec.nodeName": self.name, "status.podIP": address}
        self.volume = self.directory / self.name
        self.volume.mkdir(exist_ok=True)
        volumes = {"secret": self.directory / "secret", "data": self.volume, "folder": self.volume}
        self.environ = environment_of(container, fields, volumes) | {"ONEVALUE_INSECURE": "no"}

    async def call(self, method, path, **keywords):
        token = (self.directory / "onevalue-read.token").read_text().strip()
        keywords.setdefault("headers", {"Authorization": f"Bearer {token}"})
        return await super().call(method, path, **keywords)

    def command(self):
        program, *arguments = command_of(self.container)
        return [*self.prefix, str(Path(sys.executable).with_name(program)), *arguments]

    async def fails_to_resolve(self):
        async def has_logged():
            self.process.assert_running()
            return UNRESOLVED in self.process.output

        await eventually(has_logged, START_WITHIN_S, f"{self.name} has looked for its peers")


async def create_secret(sandbox):
    """Create the secret as docs/operations/kubernetes.md does, and return the path of the administrator's token."""
    await printed(NOBODY, sandbox, "init", "--dir", str(sandbox.directory))
    (secret := sandbox.directory / "secret").mkdir()
    (sandbox.directory / "onevalue.key").rename(secret / "keys")
    (sandbox.directory / "onevalue.tokens").rename(secret / "tokens")
    return sandbox.directory / "onevalue-admin.token"


@pytest_twisted.ensureDeferred
async def test_daemon_set_pods_find_each_other_and_keep_the_value(sandbox):
    if os.geteuid() != 0 or shutil.which("unshare") is None:
        skip_if_missing("a name server of its own needs root and unshare")
    token, dns = (await create_secret(sandbox)).read_text().strip(), NameServer(sandbox.directory)
    pods = [Pod(f"host-{i}", "", sandbox.directory) for i in range(2)]
    sandbox.nodes += pods
    all_members = {pod.name: "alive" for pod in pods}

    def move(*moved):
        for pod in moved:
            pod.schedule(container_of(object_in(DAEMON_SET, "DaemonSet")), free_address(), dns.prefix)

    def publish():
        dns.publish(("onevalue-members", pod.host) for pod in pods)

    move(*pods)
    for pod in pods:
        pod.spawn()
    await at_once(*(pod.fails_to_resolve() for pod in pods))
    publish()
    await at_once(*(pod.sees(all_members) for pod in pods))
    await eventually(pods[0].is_ready, START_WITHIN_S, "the first pod accepts writes")
    assert (await pods[0].set(7)).status == 403
    assert (await pods[0].call("GET", "/set/7", headers={"Authorization": f"Bearer {token}"})).status == 200
    await at_once(*(pod.holds(7) for pod in pods))

    for pod in pods:
        await pod.stop()
        move(pod)
        publish()
        await pod.start()
        assert await pod.get() == "7"
    await at_once(*(pod.sees(all_members) for pod in pods))

    await at_once(*(pod.kill() for pod in pods))
    move(*pods)
    publish()
    await at_once(*(pod.start() for pod in pods))
    await at_once(*(pod.sees(all_members) for pod in pods), *(pod.holds(7) for pod in pods))


GUIDES_OPTIONS = {
    "StatefulSet": {"ONEVALUE_FLAGD_ANONYMOUS": "yes", "ONEVALUE_OFREP": "yes", "ONEVALUE_CLUSTER_SIZE": "5"},
    "DaemonSet": {
        "ONEVALUE_VALUE_DIR": "/var/lib/onevalue/values",
        "ONEVALUE_OFREP_PUBLIC": "0.0.0.0:8017",
        "ONEVALUE_OFREP": "yes",
    },
}


@pytest.mark.parametrize(("manifest", "kind"), [(STATEFUL_SET, "StatefulSet"), (DAEMON_SET, "DaemonSet")])
@pytest.mark.parametrize("has_options", [False, True])
@pytest_twisted.ensureDeferred
async def test_a_pod_starts_with_the_guides_patch(sandbox, network, manifest, kind, has_options):
    await create_secret(sandbox)
    container = container_of(object_in(manifest, kind))
    _, patch = documented_overlay()
    container["env"] += container_of(patch)["env"]
    if has_options:
        for name, value in GUIDES_OPTIONS[kind].items():
            assert name in GUIDE
            container["env"].append({"name": name, "value": value})
    pod = Pod("onevalue-0", "", sandbox.directory)
    sandbox.nodes.append(pod)
    pod.machine = network.host()
    pod.schedule(container, pod.machine.address, NameServer(sandbox.directory).prefix)
    pod.spawn()
    await pod.fails_to_resolve()
    assert (await pod.call("GET", "/healthz")).status == 200


class Member(Pod):
    async def has_a_program(self):
        return (await self.call("GET", "/v1/status")).json()["flagd"]["requests"] > 0


class StatefulSet:
    """Emulates the controller, the kubelet, DNS and the Service. Each run of a pod has a new namespace and address."""

    def __init__(self, sandbox, network, token_file):
        self.sandbox, self.network, self.token_file = sandbox, network, token_file
        self.manifest = object_in(STATEFUL_SET, "StatefulSet")
        self.dns = NameServer(sandbox.directory)
        self.pods = [Member(f"onevalue-{i}", "", sandbox.directory) for i in range(self.manifest["spec"]["replicas"])]
        sandbox.nodes += self.pods
        self.steps, self.program = [], None

    async def create(self, pod):
        host = self.network.host()
        host.ip(f"address add {SERVICE_ADDRESS}/32 dev lo")
        pod.schedule(container_of(self.manifest), host.address, self.dns.prefix)
        pod.environ["ONEVALUE_FLAGD_ANONYMOUS"] = "yes"  # as the guide says for Python's provider
        pod.machine = host
        pod.spawn()

    def publish(self, pods):
        domain = self.manifest["spec"]["serviceName"]
        self.dns.publish([("onevalue", SERVICE_ADDRESS), *((f"{pod.name}.{domain}", pod.host) for pod in pods)])

    async def route_to(self, pod):
        self.network.route(SERVICE_ADDRESS, pod.machine)

    async def start_program(self):
        host, environ = self.network.host(), object_in(STATEFUL_SET, "ConfigMap", "onevalue-client")["data"]
        environ |= {"PATH": os.environ["PATH"], "GRPC_DNS_RESOLVER": "native", "FLAGD_DEADLINE_MS": "30000"}
        command = [*self.dns.prefix, sys.executable, "-u", "-c", PROGRAM]
        self.program = Process("program", command, environ, self.sandbox.directory, machine=host)

    async def write(self, pod, step):
        await printed(pod, self.sandbox, "set", f'.step="{step}"', "--ack=all", f"--token-file={self.token_file}")
        self.steps.append(step)

    async def becomes_ready(self, pod):
        """Wait as the readiness probe does. From then on programs read over HTTP, so the value must be current."""
        await eventually(pod.is_ready, SEEN_WITHIN_S, f"{pod.name} is ready")
        if self.steps:
            assert (await pod.call("GET", "/v1/value.json")).json() == {"step": self.steps[-1]}

    async def is_one_cluster(self):
        """Compare addresses too: after a crash, peers list the old one as alive until their probes fail."""
        expected = {pod.name: ("alive", pod.host) for pod in self.pods}

        async def all_agree():
            for pod in self.pods:
                seen = {name: (m["status"], m["address"]) for name, m in (await pod.members()).items()}
                assert seen == expected, (pod.name, seen)
            return True

        await eventually(all_agree, SEEN_WITHIN_S, "all pods know each other's addresses")

    async def program_has_seen_only_the_writes(self):
        async def has_the_last():
            self.program.assert_running()
            return self.program.output.endswith(f"{self.steps[-1]}\n")

        await eventually(has_the_last, SEEN_WITHIN_S, f"the program prints {self.steps[-1]}")
        assert self.program.output.splitlines() == self.steps


@pytest_twisted.ensureDeferred
async def test_a_stateful_set_forms_and_survives_an_update_and_a_lost_volume(sandbox, network):
    """The Service sends the program to pod 0 even before that is ready, which is the worst case."""
    cluster = StatefulSet(sandbox, network, await create_secret(sandbox))
    first, second, third = pods = cluster.pods

    # Two pods start before DNS has them, and pod 0 is late.
    for pod in (second, third):
        await cluster.create(pod)
    await at_once(second.fails_to_resolve(), third.fails_to_resolve())
    cluster.publish([second, third])
    await at_once(cluster.becomes_ready(second), cluster.becomes_ready(third))
    await cluster.write(second, "new")
    await cluster.create(first)
    cluster.publish(pods)
    await cluster.route_to(first)
    await cluster.start_program()
    try:
        await cluster.becomes_ready(first)
        await cluster.is_one_cluster()
        await cluster.program_has_seen_only_the_writes()

        # Pod 0 crashes and loses its volume. At first DNS has no other pod.
        await first.kill()
        shutil.rmtree(first.volume)
        cluster.publish([])
        await cluster.create(first)
        await cluster.route_to(first)
        await first.fails_to_resolve()
        await eventually(first.has_a_program, SEEN_WITHIN_S, "the program has called the empty pod")
        assert not await first.is_ready()
        cluster.publish(pods)
        await cluster.becomes_ready(first)
        await cluster.is_one_cluster()
        await cluster.write(first, "restored")
        await cluster.program_has_seen_only_the_writes()

        # A rolling update, in which each pod misses a write.
        for pod, survivor in ((third, first), (second, first), (first, third)):
            await pod.stop()
            await cluster.route_to(survivor)
            await survivor.sees({pod.name: "left"})  # or --ack=all would wait for it
            await cluster.write(survivor, f"without {pod.name}")
            await cluster.program_has_seen_only_the_writes()
            await cluster.create(pod)
            cluster.publish(pods)
            await cluster.becomes_ready(pod)
            await cluster.is_one_cluster()

        assert [pod.name for pod in pods if "Traceback" in pod.output] == []
    finally:
        await cluster.program.kill()
