"""Install OneValue as a new user would, on a Debian without any Python: from the package, a clone, and by hand.

Booted hosts have no network, so commands that download run in a chroot.
"""

import re
import shutil
import ssl
from pathlib import Path

from tests.lab.releases import PREVIOUS
from tests.support.manual.blocks import block
from tools import bundled_python
from tools.build_debian import put
from tools.commands import CLONE, output
from tools.debian_hosts import PYTHON, Host, bare_copy, booted, documented_blocks, expect, source_of, until
from tools.debian_systems import System

ISSUE_CERTIFICATE = """\
new='openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc'
$new -subj /CN=company -addext keyUsage=keyCertSign -keyout /root/ca.key -out /root/ca.crt
$new -subj /CN=node -CA /root/ca.crt -CAkey /root/ca.key -addext basicConstraints=CA:FALSE \\
    -addext subjectAltName=IP:127.0.0.1 -keyout /etc/node.key -out /etc/node.crt
chmod 644 /etc/node.key
"""
PLATFORM_TRUST = """\
import socket
from unittest.mock import Mock
from OpenSSL.SSL import WantReadError
from onevalue.replication.trust.certificates import Authorities
connection = Authorities().connection_to("127.0.0.1").clientConnectionForTLS(Mock())
connection.set_connect_state()
peer = socket.create_connection(("127.0.0.1", 8443), timeout=30)
while True:
    try:
        connection.do_handshake()
        break
    except WantReadError:
        peer.sendall(connection.bio_read(65536))
        connection.bio_write(peer.recv(65536))
"""
"""Nodes connect to each other through the OpenSSL in the library `cryptography`, which is not Python's."""


def online(root: Path, script: str) -> str:
    """Run a script as root in a chroot, with this machine's settings for its mirrors, but none of its programs."""
    settings = ("PATH=/usr/local/bin:/usr/sbin:/usr/bin", "HOME=/root", "DEBIAN_FRONTEND=noninteractive")
    # micromamba finds itself through /proc. The mount ends with its namespace.
    chroot = ("unshare", "--mount", "--pid", "--fork", f"--mount-proc={root}/proc", "chroot", root)
    unset = ("--unset=XDG_CACHE_HOME", "--unset=MAMBA_ROOT_PREFIX", "--unset=PYTHON")
    return output(*chroot, "env", *unset, *settings, "bash", "-ec", script)


def check_bare_system(system: System, package: Path) -> None:
    root = bare_copy(system, "bare")
    shutil.copy(package, root / "root")
    install = block("operations/systemd.md", "apt install ./")
    online(root, f"cd && apt-get update && {install.strip()} --yes")
    expect(list(root.glob("usr/bin/python*")), [], "the system's interpreters")
    with booted(root) as host:
        host.expect_version(package)
        expect(host.run(PYTHON, "--version").startswith(f"Python {bundled_python.VERSION}."), True, "Python's version")
        host.run("onevalue", "flag", ".sale", "0%", "--yes")
        host.run("onevalue", "flag", ".sale", "100%", "--yes", "--from", "2037-07-01T09:00 America/New_York")
        expect("2037-07-01T09:00-04:00" in host.run("onevalue", "get"), True, "the step has New York's offset")
        _check_authorities(host)
    shutil.rmtree(root)


def _check_authorities(host: Host) -> None:
    host.run("sh", "-ec", ISSUE_CERTIFICATE)
    endpoint = "ssl:8443:interface=127.0.0.1:certKey=/etc/node.crt:privateKey=/etc/node.key"
    put(host.root, "etc/default/onevalue", f"ONEVALUE_HTTP={endpoint}\n")
    host.run("systemctl", "restart", "onevalue")
    clients = {
        "the command": ("onevalue", "get", "--url=https://127.0.0.1:8443"),
        "a node": (PYTHON, "-c", PLATFORM_TRUST),
    }
    for name, command in clients.items():
        expect(host.succeeds(*command), False, f"{name} trusts an unknown authority")
    host.run("cp", "/root/ca.crt", "/usr/local/share/ca-certificates/")
    host.run("update-ca-certificates")
    for command in clients.values():
        host.run(*command)


def _root_with_clone(system: System, name: str, source: Path) -> Path:
    """Return a root with Debian's Python, git, make, micromamba, and a clone in /root/clone."""
    root = bare_copy(system, name, "ca-certificates")
    online(root, "apt-get update && apt-get install --yes --no-install-recommends git make python3")
    shutil.copy(output("which", "micromamba").strip(), root / "usr/local/bin")
    if authorities := ssl.get_default_verify_paths().cafile:  # a mirror may need them
        shutil.copy(authorities, root / "etc/ssl/certs/ca-certificates.crt")
    output("git", "clone", "--quiet", "--no-hardlinks", source, root / "root/clone")
    return root


def check_clone(system: System) -> None:
    """Check that `make run` refuses Debian's Python with the README's remedy, and that the remedy works."""
    root = _root_with_clone(system, "clone", CLONE)
    [remedy] = re.findall(r"(?m)^ {4}(micromamba .*)", (CLONE / "README.md").read_text(encoding="utf-8"))
    expect(remedy in online(root, "cd ~/clone && ! make run 2>&1"), True, "`make run` prints the README's command")
    online(root, f"cd ~/clone && {remedy} && make run ARGS=--help")
    with booted(root) as host:
        host.run("systemd-run", "--working-directory=/root/clone", "make", "run")
        until(lambda: host.succeeds("/root/clone/.venv/bin/onevalue", "set", "1"), "the node of `make run` works")
    shutil.rmtree(root)


def check_without_package(system: System, package: Path) -> None:
    """Install the previous release by hand, upgrade it, replace its environment, and then install the package."""
    install, enable, remove_unit = documented_blocks("operations/systemd.md", "Without the package")
    _, upgrade = documented_blocks("operations/upgrading.md", "Upgrade")
    download, _, switch = upgrade.partition("\n")
    root = _root_with_clone(system, "by-hand", source_of(PREVIOUS))
    online(root, f"cd ~/clone\n{install}")
    put(root, "etc/default/onevalue", "ONEVALUE_NAME=by-hand\n")

    def expect_node(host: Host, version: str) -> None:
        host.run("systemctl", "start", "onevalue")
        expect(host.status()["version"], version, "version of the manual installation")
        expect(host.status()["name"], "by-hand", "settings of the manual installation")
        expect(host.run("onevalue", "get"), '"by hand"\n', "value of the manual installation")

    with booted(root) as host:
        host.run("bash", "-ec", f"cd ~/clone\n{enable}")
        host.run("onevalue", "set", '"by hand"')

    output("git", "clone", "--quiet", "--no-hardlinks", "--bare", CLONE, root / "root/origin")
    track = "git remote set-url origin ~/origin && git checkout -q -B main && git config branch.main.remote origin"
    online(root, f"cd ~/clone && {track} && git config branch.main.merge HEAD\n{download}")
    [wheel] = root.glob("opt/onevalue/wheels/onevalue-*.whl")
    version = wheel.name.split("-")[1]
    with booted(root) as host:
        host.run("bash", "-ec", switch)
        expect_node(host, version)

    online(root, f"cd ~/clone\n{install}")
    with booted(root) as host:
        expect_node(host, version)
        host.install(package)
        host.run("bash", "-ec", remove_unit)
        expect_node(host, host.run("onevalue", "version").split()[1])
        host.expect_version(package)
    shutil.rmtree(root)
