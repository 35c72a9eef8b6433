"""Follow the production guide on fresh Debian hosts, with the real package, systemd, ssh and sudo.

Then take each of the guide's files from a host, rotate the cluster's key, add a node and replace another, as
docs/operations/rotation.md says. Also start with a single node, and grow to three.
"""

import re
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from tests.lab.network import Network
from tests.support.manual.blocks import block
from tools.build_debian import put
from tools.commands import output
from tools.debian_hosts import Host, booted, expect, prepared_copy, until
from tools.debian_systems import System

GUIDE = "guides/production.md"
ROTATION = "operations/rotation.md"
ROTATION_SCRIPT = Path(__file__).parents[1] / "deploy/rotate.sh"
ADDRESSES = {"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3", "n4": "10.0.0.4", "laptop": "10.0.0.20"}
FIRST_NODES = ("n1", "n2", "n3")
SECRETS = ("/etc/onevalue.key", "/etc/onevalue.tokens", "/etc/onevalue.tls-key")
CERTIFICATES = ("/etc/onevalue.crt", "/etc/onevalue.ca.pem")
DROP_IN = "/etc/systemd/system/onevalue.service.d/production.conf"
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
        root = prepared_copy(self._system, name, "openssh-server", "openssl", "sudo")
        put(root, "etc/hostname", f"{name}\n")
        put(root, "etc/resolv.conf", "")
        addresses = ADDRESSES | {name: "127.0.1.1"}  # as Debian's installer writes it
        records = "".join(f"{address} {host}.flags.example {host}\n" for host, address in addresses.items())
        put(root, "etc/hosts", f"127.0.0.1 localhost\n{records}")
        return root


def commands_of(transcript: str) -> list[str]:
    return re.findall(r"(?m)^\$ (.*)", transcript)


def start_cluster(site: Site, *, has_own_certificate: bool) -> list[Host]:
    hosts = [site.new_host(name) for name in FIRST_NODES]
    if has_own_certificate:
        site.run(block("operations/security.md", "-out ca.pem") + block("operations/security.md", "/CN=nodes"))
        site.run(block(GUIDE, "--tls"))
    else:
        site.run(block(GUIDE, "--cluster-name production \\"))
    site.run("chmod 644 production/onevalue.*")  # as tar from Windows sends them
    site.run(block(GUIDE, "for host in"))
    expect(hosts[0].run("stat", "--format=%a", *SECRETS).split(), ["600"] * len(SECRETS), "modes of the secrets")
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
    return hosts


@contextmanager
def restarted_without(host: Host, path: str) -> Iterator[None]:
    host.run("systemctl", "stop", "onevalue")
    host.run("mv", path, "/root/missing")
    host.run("systemctl", "daemon-reload")
    host.succeeds("systemctl", "start", "onevalue")
    yield
    host.run("mv", "/root/missing", path)
    host.run("systemctl", "daemon-reload")
    host.run("systemctl", "restart", "onevalue")


def expect_no_start_without(host: Host, path: str) -> None:
    """Crash the node, because systemd 257 skips some checks in an automatic restart."""

    def failures() -> int:
        return host.log().count("Failed with result 'exit-code'")

    before = failures()
    host.run("mv", path, "/root/missing")
    host.run("systemctl", "kill", "--kill-whom=main", "--signal=KILL", "onevalue")
    until(lambda: failures() > before + 1, f"the restarts without {path} fail")
    expect(host.succeeds("systemctl", "is-active", "onevalue"), False, f"the node runs without {path}")
    cause = "243/CREDENTIALS" if path.endswith("tls-key") else path
    expect(cause in host.run("journalctl", "--unit=onevalue", "--lines=20"), True, f"the log names {cause}")
    host.run("mv", "/root/missing", path)
    until(lambda: host.succeeds("systemctl", "is-active", "onevalue"), f"the node returns with {path}")


def check_missing_files(site: Site, host: Host, before: Path, current: Path) -> None:
    """Check that a host that lacks one of the guide's files lets nobody in. Then roll it back, and upgrade it again."""
    for path in (*SECRETS, *CERTIFICATES):
        expect_no_start_without(host, path)
    with restarted_without(host, DROP_IN):
        listening = {address.partition(":")[0] for address in host.listening_addresses() if not is_ssh(address)}
        expect(listening, {"0100007F"}, "listening addresses without the drop-in")
        site.wait_for("onevalue status --check", "not (yet )?healthy")

    host.run("apt-get", "install", "--yes", "--allow-downgrades", copied_to(host, before))
    site.wait_until_healthy(len(FIRST_NODES))
    host.run("apt-get", "install", "--yes", copied_to(host, current))
    site.wait_until_healthy(len(FIRST_NODES))


def is_ssh(address: str) -> bool:
    return address.endswith(":0016")


def copied_to(host: Host, package: Path) -> str:
    shutil.copy(package, host.root / "srv")
    return f"/srv/{package.name}"


def start_program(site: Site) -> None:
    put(site.laptop.root, "root/program.py", block(GUIDE, "import onevalue"))
    token = "ONEVALUE_TOKEN=$(cat production/onevalue-read.token)"
    site.run(f"{token} /opt/onevalue/bin/python program.py > program.out 2> program.log &")
    site.wait_for("tail -1 program.out", "checkout: True")


def check_kill_switch(site: Site) -> None:
    for command, state in zip(commands_of(block(GUIDE, "INC-412")), (False, True), strict=True):
        site.run(command)
        site.wait_for("tail -1 program.out", f"checkout: {state}")


def prepare_rotation(site: Site) -> None:
    """Enter the hosts as the rotation page says. The site has no Prometheus."""
    site.run(f"cat > rotate.sh <<'END_OF_SCRIPT'\n{ROTATION_SCRIPT.read_text()}END_OF_SCRIPT\nchmod +x rotate.sh")
    site.define(block(ROTATION, "export NODES").removesuffix("onevalue members\n") + "MONITOR=")


def rotate(site: Site, *steps: str) -> None:
    """Run the blocks of the rotation page that contain these words."""
    for words in steps:
        site.run(block(ROTATION, words))


def announce_node(site: Site, name: str) -> None:
    site.run(block(ROTATION, "announce-node").replace("=n4.", f"={name}."))
    site.define(f'NODES="$NODES {name}.flags.example"')


def check_renewal(site: Site) -> None:
    """Renew without the CA in the file, as cert-manager does. Only its age may keep the certificate waiting."""
    site.run("sed -i '/cat ca.pem >> renewed.crt/d' rotate.sh")
    rotate(site, "renew-certificate")
    site.wait_for("./rotate.sh at n1.flags.example status", "It loads by itself")


def extend_certificate(site: Site) -> None:
    names = ",".join(f"{name}.flags.example" for name in (*FIRST_NODES, "n4", "ui", "local"))
    site.run(f"onevalue init --certificate --join {names} --dir . && cp onevalue.crt ca.pem")
    site.run("cat ca.pem >> $ONEVALUE_CA_FILE")
    rotate(site, "change-certificate")


def start_node(site: Site, name: str, count: int) -> None:
    site.new_host(name)
    site.install(name)
    site.define(f"NEW_NODE={name}.flags.example")
    rotate(site, "start-node")
    expect(site.run("./rotate.sh at $NEW_NODE get .shop.checkout"), "true\n", f"the switch on the new {name}")
    site.wait_until_healthy(count)


def check_growth(system: System, package: Path) -> None:
    """Start one node that joins only its own name, deploy to it, and add two nodes."""
    with ExitStack() as cleanup:
        site = Site(system, package, cleanup)
        site.new_host("n1")
        options = "--join n1.flags.example --host-names n2.flags.example,n3.flags.example"
        printed = site.run(f"onevalue init --service --dir ~/production {options}")
        site.run(printed[printed.index("for host in") : printed.index("done\n")] + "done")
        site.install("n1")
        prepare_rotation(site)
        site.define("NODES=n1.flags.example ONEVALUE_URL=https://n1.flags.example:8080")
        site.define("export ONEVALUE_CA_FILE=~/production/onevalue.ca.pem")
        site.wait_until_healthy(1)
        site.run("""echo '{"shop": {"checkout": true}}' > flags.json && onevalue apply flags.json""")
        for count, name in enumerate(("n2", "n3"), 2):
            announce_node(site, name)
            start_node(site, name, count)
    print(f"{system.codename}: a single node works, and grows to three")


def check_production(system: System, before: Path, package: Path, *, has_own_certificate: bool) -> None:
    with ExitStack() as cleanup:
        site = Site(system, package, cleanup)
        hosts = start_cluster(site, has_own_certificate=has_own_certificate)
        check_missing_files(site, hosts[-1], before, package)
        start_program(site)
        check_kill_switch(site)

        prepare_rotation(site)
        rotate(site, "change-key", "replace-key-file")
        if has_own_certificate:
            check_renewal(site)
        else:
            extend_certificate(site)
        announce_node(site, "n4")
        start_node(site, "n4", len(FIRST_NODES) + 1)
        start_node(site, "n2", len(FIRST_NODES) + 1)
        check_kill_switch(site)
    print(f"{system.codename}: the production guide works, and a node can be added and replaced")
