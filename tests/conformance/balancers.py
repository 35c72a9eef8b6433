"""Two ways to put the members behind the router's address.

The two differ when a member loses power. HAProxy closes its sessions, so programs notice at once. NAT closes nothing.
"""

from tests.lab.certificates import Authority
from tests.lab.network import ROUTER
from tests.lab.processes import Process, environment
from tests.support.project.manifests import DEPLOY

POD_ADDRESSES = tuple(f"10.0.0.{number}" for number in range(11, 100))
SECTIONS = ("has-majority", "can-write", "flagd", "http")


def set_nat(router, members, *, is_staggered=False):
    """Send each pod's new connections to these members in turn.

    Each pod has its own rule, and so its own turn. All begin at the first member, unless the turns are staggered.
    """
    addresses = [member.host for member in members]
    service = f"ip daddr {ROUTER} tcp dport {{ 8015, 8017, 8080 }}"
    rules = []
    for pod in POD_ADDRESSES:
        turns = ", ".join(f"{turn} : {address}" for turn, address in enumerate(addresses))
        rules.append(f"ip saddr {pod} {service} dnat to numgen inc mod {len(addresses)} map {{ {turns} }};")
        if is_staggered:
            addresses.append(addresses.pop(0))
    router.set_rules(f"chain service {{ type nat hook prerouting priority -100; {' '.join(rules)} }}")


def start_haproxy(router, configuration, directory, **variables):
    command = ["haproxy", "-db", "-f", str(configuration)]
    log = directory / "haproxy.log"
    return Process("haproxy", command, environment(directory) | variables, directory, machine=router, stdout=log)


class Nat:
    """A Kubernetes Service: new connections go to the chosen members in turn, and old ones are left alone."""

    def __init__(self, router, members):
        self._router = router
        self.program_variables = {}
        self.send_to(members[:1])

    def send_to(self, members):
        set_nat(self._router, members)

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
            member.machine.drop_packets([ROUTER])
        self.program_variables = {}
        self._process = self._start(members[0].directory)

    def _start(self, directory):
        return start_haproxy(self._router, DEPLOY / "haproxy.cfg", directory)

    def send_to(self, members):
        """Do nothing: the health checks decide."""

    def is_on_first_member(self):
        return self._others_are("DOWN")

    def admit_all(self):
        for member in self._others:
            member.machine.drop_packets([])

    def has_admitted_all(self):
        return self._others_are("UP")

    def _others_are(self, state):
        self._process.assert_running()
        log = self._process.output
        return all(f"{section}/{member.name} is {state}" in log for section in SECTIONS for member in self._others)


class TlsHaproxy(Haproxy):
    """The same with TLS for the programs. The members keep plain HTTP, which the steps use."""

    def _start(self, directory):
        authority = Authority.new(directory)
        pair = authority.pair("proxy", ROUTER)
        pem = directory / "both.pem"
        pem.write_bytes(pair.certificate.read_bytes() + pair.key.read_bytes())
        lines = (DEPLOY / "haproxy.cfg").read_text("utf-8").splitlines(keepends=True)
        configuration = directory / "haproxy.cfg"
        configuration.write_text("".join(line for line in lines if "check-ssl" not in line), "utf-8")
        self.program_variables = {"ONEVALUE_URL": f"https://{ROUTER}:8080", "ONEVALUE_CA_FILE": str(authority.file)}
        return start_haproxy(self._router, configuration, directory, ONEVALUE_PROXY_PEM=str(pem))
