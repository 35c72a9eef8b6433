"""Hosts around a router, and two ways to put the members behind the router's address.

The two differ when a member loses power. HAProxy closes its sessions, so programs notice at once. NAT closes nothing.
"""

import os
import subprocess
from contextlib import ExitStack

from tests.drills.network import SBIN, Namespace
from tests.support.project.manifests import DEPLOY

ROUTER = "10.0.0.100"
POD_ADDRESSES = tuple(f"10.0.0.{number}" for number in range(11, 41))
PATH = f"{os.environ['PATH']}:{SBIN}"


class Host:
    def __init__(self, address, directory, cleanup: ExitStack):
        self.address = address
        self.namespace = Namespace()
        self._directory = directory
        self._cleanup = cleanup
        cleanup.callback(self.namespace.close)
        self.run("ip", "link", "set", "lo", "up")

    def run(self, *command, stdin=""):
        with self.namespace.inside():
            done = subprocess.run(
                command, input=stdin, env={"PATH": PATH}, capture_output=True, text=True, timeout=120, check=False
            )
        assert done.returncode == 0, f"{' '.join(command)}: {done.stderr}"

    def spawn(self, name, command, environ=None, *, piped=False):
        """Start a process that ends with the world. Its output goes to NAME.log, or with `piped` only its errors."""
        command = ["setpriv", "--pdeathsig", "KILL", *command]  # also if the suite is killed
        environ = {"PATH": PATH, "HOME": str(self._directory), **(environ or {})}
        with (self._directory / f"{name}.log").open("a") as log, self.namespace.inside():
            stdout = subprocess.PIPE if piped else log
            process = subprocess.Popen(
                command,
                env=environ,
                cwd=self._directory,
                stdin=subprocess.PIPE,
                stdout=stdout,
                stderr=log,
                text=True,
                start_new_session=True,  # the kernel would thaw a frozen member if our process group were orphaned
            )
        self._cleanup.callback(_kill, process)
        return process

    def log(self, name):
        return (self._directory / f"{name}.log").read_text("utf-8", "replace")

    def attach(self, router):
        link = f"host{self.address.rpartition('.')[2]}"
        at_router = f"""
            link add {link} type veth peer name eth0 netns {self.namespace.path}
            link set {link} up
            route add {self.address} dev {link}
        """
        here = f"""
            address add {self.address}/32 dev eth0
            link set eth0 up
            route add default via {ROUTER} dev eth0 onlink
        """
        router.run("ip", "-batch", "-", stdin=at_router.strip())
        self.run("ip", "-batch", "-", stdin=here.strip())

    def set_rules(self, chains):
        """Replace all of this host's nftables rules."""
        self.run("nft", "-f", "-", stdin=f"flush ruleset\ntable ip conformance {{\n{chains}\n}}\n")

    def drop_packets(self, addresses):
        """Silently drop all packets from and to these addresses, and no others."""
        incoming = "".join(f"ip saddr {address} drop;" for address in addresses)
        outgoing = "".join(f"ip daddr {address} drop;" for address in addresses)
        self.set_rules(
            f"chain incoming {{ type filter hook input priority 0; {incoming} }}\n"
            f"chain outgoing {{ type filter hook output priority 0; {outgoing} }}"
        )


def _kill(process):
    process.kill()
    process.wait()
    process.stdin.close()


def create_router(directory, cleanup):
    router = Host(ROUTER, directory, cleanup)
    router.run("sh", "-c", f"ip address add {ROUTER}/32 dev lo && echo 1 > /proc/sys/net/ipv4/ip_forward")
    return router


class Nat:
    """A Kubernetes Service: new connections go to the chosen members in turn, and old ones are left alone."""

    def __init__(self, router, members):
        self._router = router
        self.send_to(members[:1])

    def send_to(self, members):
        """Each pod has its own rule, and so its own turn: its next connection goes to the first of `members`."""
        turns = ", ".join(f"{turn} : {member.host.address}" for turn, member in enumerate(members))
        choice = f"ip daddr {ROUTER} tcp dport {{ 8015, 8080 }} dnat to numgen inc mod {len(members)} map {{ {turns} }}"
        rules = "".join(f"ip saddr {address} {choice}; " for address in POD_ADDRESSES)
        self._router.set_rules(f"chain service {{ type nat hook prerouting priority -100; {rules} }}")

    def is_on_first_member(self):
        return True

    def admit_all(self):
        pass

    def has_admitted_all(self):
        return True


class Haproxy:
    """HAProxy with deploy/haproxy.cfg. Until `admit_all`, it can reach only the first member."""

    def __init__(self, router, members):
        self._router = router
        self._others = members[1:]
        for member in self._others:
            member.host.drop_packets([ROUTER])
        self._process = router.spawn("haproxy", ["haproxy", "-db", "-f", str(DEPLOY / "haproxy.cfg")])

    def send_to(self, members):
        """Do nothing: the health checks decide."""

    def is_on_first_member(self):
        return self._others_are("DOWN")

    def admit_all(self):
        for member in self._others:
            member.host.drop_packets([])

    def has_admitted_all(self):
        return self._others_are("UP")

    def _others_are(self, state):
        log = self._router.log("haproxy")
        assert self._process.poll() is None, log
        return all(f"{proxy}/{member.name} is {state}" in log for proxy in ("flagd", "http") for member in self._others)
