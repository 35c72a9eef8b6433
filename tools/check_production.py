"""Follow the production guide on fresh Debian hosts, with the real package, systemd, ssh and sudo.

Then rotate the cluster's key, add a node and replace another, as docs/operations/rotation.md says.
"""

import re
import shutil
from contextlib import ExitStack, closing
from pathlib import Path

from tests.lab.network import Network
from tests.support.manual.blocks import block
from tools.build_debian import output, put
from tools.debian_hosts import Host, bare_copy, booted, expect, until
from tools.debian_systems import System

GUIDE = "guides/production.md"
ROTATION = "operations/rotation.md"
ADDRESSES = {"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3", "n4": "10.0.0.4", "laptop": "10.0.0.20"}
FIRST_NODES = ("n1", "n2", "n3")
SSH_CONFIG = "StrictHostKeyChecking accept-new\nBatchMode yes\nLogLevel ERROR\n"


class Site:
    """An operator's laptop, which has the command, and the hosts that it reaches by ssh."""

    def __init__(self, system: System, package: Path, cleanup: ExitStack) -> None:
        self._system = system
        self._package = package
        self._cleanup = cleanup
        network = cleanup.enter_context(closing(Network()))
        self._namespaces = {name: network.host(address).path for name, address in ADDRESSES.items()}
        self._running: dict[str, ExitStack] = {}
        self._session = "cd\n"
        root = self._new_root("laptop")
        output("dpkg-deb", "--extract", package, root / "tmp/package")
        shutil.move(root / "tmp/package/opt/onevalue", root / "opt")
        (root / "usr/local/bin/onevalue").symlink_to("/opt/onevalue/bin/onevalue")
        put(root, "root/.ssh/config", SSH_CONFIG)
        self.laptop = cleanup.enter_context(booted(root, self._namespaces["laptop"]))
        self._public_key = self.run("ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519 && cat .ssh/id_ed25519.pub")

    def run(self, code: str) -> str:
        return self.laptop.run("bash", "-eo", "pipefail", "-c", self._session + code)

    def define(self, code: str) -> None:
        """Keep variables and functions for all later commands."""
        self._session += code + "\n"

    def wait_for(self, code: str, pattern: str) -> None:
        def is_printed() -> bool:
            return re.search(pattern, self.run(f"{code} 2>&1 || true"), re.DOTALL) is not None

        until(is_printed, f"`{code}` prints {pattern!r}")

    def new_host(self, name: str) -> Host:
        """Boot a host that has only the package's file. It replaces any host of that name."""
        running = self._running.setdefault(name, self._cleanup.enter_context(ExitStack()))
        running.close()
        root = self._new_root(name)
        put(root, "root/.ssh/authorized_keys", self._public_key)
        shutil.copy(self._package, root / "root")
        host = running.enter_context(booted(root, self._namespaces[name]))
        self.wait_for(f"ssh {name}.flags.example echo reached", "reached")
        return host

    def install(self, name: str) -> None:
        self.run(f"ssh {name}.flags.example '{block(GUIDE, 'apt install')}'")

    def wait_until_healthy(self, count: int) -> None:
        self.wait_for("onevalue status", rf"health +healthy.*{count} of {count} have the value")

    def _new_root(self, name: str) -> Path:
        root = bare_copy(self._system, name, "openssh-server", "openssl", "sudo")
        put(root, "etc/hostname", f"{name}\n")
        put(root, "etc/resolv.conf", "")
        addresses = ADDRESSES | {name: "127.0.1.1"}  # as Debian's installer writes it
        records = "".join(f"{address} {host}.flags.example {host}\n" for host, address in addresses.items())
        put(root, "etc/hosts", f"127.0.0.1 localhost\n{records}")
        return root


def commands_of(transcript: str) -> list[str]:
    return re.findall(r"(?m)^\$ (.*)", transcript)


def start_cluster(site: Site, *, has_own_certificate: bool) -> None:
    hosts = [site.new_host(name) for name in FIRST_NODES]
    if has_own_certificate:
        site.run(block("operations/security.md", "-out ca.pem") + block("operations/security.md", "/CN=nodes"))
        site.run(block(GUIDE, "--tls"))
    else:
        site.run(block(GUIDE, "--cluster-name production \\"))
    site.run(block(GUIDE, "for host in"))
    for name in FIRST_NODES:
        site.install(name)
    site.define(block(GUIDE, "export ONEVALUE_URL"))
    for command in commands_of(block(GUIDE, "$ onevalue set")):
        site.run(command)
    site.wait_until_healthy(len(hosts))

    site.wait_for("env -u ONEVALUE_TOKEN onevalue get", "401")
    site.wait_for("ONEVALUE_TOKEN=$(cat production/onevalue-read.token) onevalue set .a=1", "403")
    token = site.run("echo $ONEVALUE_TOKEN").strip()
    for host in hosts:
        is_stored = host.succeeds("grep", "-rqF", token, "/etc", "/root", "/var/lib/private", "/var/log")
        expect(is_stored, False, "a node stores the administrator's token")
        host.run("systemctl", "reload", "onevalue")


def start_program(site: Site) -> None:
    put(site.laptop.root, "root/program.py", block(GUIDE, "import onevalue"))
    token = "ONEVALUE_TOKEN=$(cat production/onevalue-read.token)"
    site.run(f"{token} /opt/onevalue/bin/python program.py > program.out 2> program.log &")
    site.wait_for("tail -1 program.out", "checkout: True")


def check_kill_switch(site: Site) -> None:
    for command, state in zip(commands_of(block(GUIDE, "INC-412")), (False, True), strict=True):
        site.run(command)
        site.wait_for("tail -1 program.out", f"checkout: {state}")


def rotate(site: Site, *steps: str) -> None:
    """Run the blocks of the rotation page that contain these words. The site has no Prometheus."""
    for words in steps:
        site.run(re.sub(r"(?m)^ssh \$MONITOR .*\n", "", block(ROTATION, words)))


def check_renewal(site: Site) -> None:
    """Renew without the CA in the file, as cert-manager does. Only its age may keep the certificate waiting."""
    site.run(block(ROTATION, "renewed.crt").replace("cat ca.pem >> renewed.crt && ", ""))
    site.wait_for("at $FIRST status", "It loads by itself")


def extend_certificate(site: Site) -> None:
    names = ",".join(f"{name}.flags.example" for name in (*FIRST_NODES, "n4", "ui", "local"))
    site.run(f"onevalue init --certificate --join {names} --dir . && cp onevalue.crt ca.pem")
    site.run("cat ca.pem >> $ONEVALUE_CA_FILE")
    rotate(site, "change()")


def start_node(site: Site, name: str) -> None:
    site.new_host(name)
    site.install(name)
    site.define(f"NEW_NODE={name}.flags.example")
    rotate(site, "tar -xC")
    expect(site.run("at $NEW_NODE get .shop.checkout"), "true\n", f"the switch on the new {name}")
    site.wait_until_healthy(len(FIRST_NODES) + 1)


def check_production(system: System, package: Path, *, has_own_certificate: bool) -> None:
    with ExitStack() as cleanup:
        site = Site(system, package, cleanup)
        start_cluster(site, has_own_certificate=has_own_certificate)
        start_program(site)
        check_kill_switch(site)

        site.define(block(ROTATION, "each()").removesuffix("onevalue members\n"))
        rotate(site, "keys install", "put new.key")
        if has_own_certificate:
            check_renewal(site)
        else:
            extend_certificate(site)
        site.define(block(ROTATION, "NEW_NODE=n4"))
        rotate(site, "CLUSTER_SIZE")
        start_node(site, "n4")
        start_node(site, "n2")
        check_kill_switch(site)
    print(f"{system.codename}: the production guide works, and a node can be added and replaced")
