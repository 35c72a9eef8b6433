"""Which nodes the shipped HAProxy files use, and whose sessions they close. Checks run ten times as often here."""

import re
import select
import shutil
import socket
import subprocess
from contextlib import ExitStack
from enum import Flag, auto
from functools import partial

import pytest
from twisted.names import dns

from tests.support.client.scripted_node import raw_response, scripted_node
from tests.support.project.manifests import DEPLOY
from tests.support.skips import skip_if_missing
from tests.support.waiting import until

TIMEOUT_S = 20.0
SESSIONS = 60
"""Enough for a random choice to use every node."""

SETTLING_CHECKS = 9
"""Two sections rise after two checks each, and then a third falls after three."""

FROZEN_CHECK_S = 0.2
"""A frozen node then ends its check without a response. So short a timeout in HAProxy would fail busy nodes too."""

LOOKUPS = 30
"""With the default of three tries, this many fail several times over."""

RESOLVER_DURATIONS = ("timeout resolve", "timeout retry", "hold nx", "hold other", "hold refused", "hold timeout")

HTTP = ("haproxy.cfg", 8080)
FLAGD = ("haproxy.cfg", 8015)
LOCAL_FLAGD = ("haproxy-local.cfg", 8015)
LOCAL_BROWSERS = ("haproxy-local.cfg", 8017)
LOCAL_OFREP = ("haproxy-local.cfg", 8018)


class Fault(Flag):
    NONE = 0
    FROZEN = auto()
    NO_MAJORITY = auto()
    DISK = auto()


class Cluster:
    """Scripted nodes behind a real HAProxy."""

    def __init__(self, stack, directory, entrance, faults):
        self._stack = stack
        self._faults = faults
        self._rounds = 0
        file, port = entrance
        text = (DEPLOY / file).read_text()
        text = re.sub(r"maxconn [29]000", "maxconn 400", text).replace("inter 2s", "inter 200ms")
        text = re.sub(r"(?m)^defaults.*", rf"\g<0>\n    timeout check {TIMEOUT_S:.0f}s", text)
        text = re.sub(r" port \d+| check-ssl| resolvers dns", "", text)
        for index in range(len(faults)):
            node = stack.enter_context(scripted_node(partial(self._respond, index)))
            text = re.sub(rf"(server n{index + 1}) \S+( send-proxy-v2)?", rf"\1 127.0.0.1:{node.port}", text)
        text = re.sub(r"server n\d (?!127).*", "", text)
        metronome = stack.enter_context(scripted_node(self._count_round))
        text += f"backend metronome\n option httpchk\n server metronome 127.0.0.1:{metronome.port} check\n"

        listeners = {
            number: stack.enter_context(socket.create_server(("127.0.0.1", 0))) for number in (8080, 8015, 8017, 8018)
        }
        for number, listener in listeners.items():
            text = re.sub(rf"bind \S*:{number}", f"bind fd@{listener.fileno()}", text)
        self._address = listeners[port].getsockname()
        (directory / file).write_text(text)
        descriptors = [listener.fileno() for listener in listeners.values()]
        proxy = stack.enter_context(subprocess.Popen(["haproxy", "-db", "-f", directory / file], pass_fds=descriptors))
        stack.callback(proxy.kill)
        self.change(*faults)

    def change(self, *faults):
        """Give each node its fault, and wait until the checks have had their effect."""
        self._faults = faults
        goal = self._rounds + SETTLING_CHECKS
        until(lambda: self._rounds >= goal, TIMEOUT_S, "HAProxy has checked the nodes")

    def connect(self):
        """Open sessions from many addresses, and return one for the index of each node that gets any."""
        sessions = {}
        for number in range(1, SESSIONS + 1):
            source = (f"127.0.0.{number}", 0)
            session = self._stack.enter_context(socket.create_connection(self._address, TIMEOUT_S, source))
            session.sendall(b"GET /v1/watch HTTP/1.1\r\nHost: flags\r\n\r\n")
            sessions[int(session.recv(1))] = session
        return sessions

    def _count_round(self, connection, _request):
        self._rounds += 1
        connection.sendall(raw_response(200, {}))

    def _respond(self, index, connection, request):
        fault = self._faults[index]
        if Fault.FROZEN in fault and b"/v1/watch" not in request:
            select.select([connection], [], [], FROZEN_CHECK_S)
        elif Fault.FROZEN in fault:
            connection.recv(1)
        elif b"/readyz" in request:
            lacks_majority = Fault.NO_MAJORITY in fault and b"majority=true" in request
            lacks_disk = Fault.DISK in fault and b"writable=true" in request
            connection.sendall(raw_response(503 if lacks_majority or lacks_disk else 200, {}))
        else:
            connection.sendall(b"%d" % index)
            connection.recv(1)


@pytest.fixture
def start(tmp_path):
    skip_if_missing(None if shutil.which("haproxy") else "install Debian's package haproxy")
    with ExitStack() as stack:
        yield lambda entrance, *faults: Cluster(stack, tmp_path, entrance, faults)


def still_open(sessions):
    closed, _, _ = select.select(sessions.values(), [], [], 0)
    return {index for index, session in sessions.items() if session not in closed}


@pytest.mark.parametrize(
    "entrance",
    [
        HTTP,
        FLAGD,
        LOCAL_FLAGD,
        LOCAL_BROWSERS,
        LOCAL_OFREP,
    ],
)
def test_sessions_from_a_time_without_a_majority_leave_a_partitioned_node(start, entrance):
    cluster = start(entrance, Fault.NO_MAJORITY, Fault.NO_MAJORITY, Fault.NO_MAJORITY)
    sessions = cluster.connect()
    cluster.change(Fault.NONE, Fault.NONE, Fault.NONE)
    assert still_open(sessions) == {0, 1, 2}
    cluster.change(Fault.NO_MAJORITY, Fault.NONE, Fault.NONE)
    assert still_open(sessions) == {1, 2}
    assert set(cluster.connect()) == {1, 2}


@pytest.mark.parametrize("entrance", [HTTP, FLAGD, LOCAL_FLAGD])
@pytest.mark.parametrize("others", [2, 1])
def test_the_last_survivor_keeps_its_sessions_and_gets_new_ones(start, entrance, others):
    cluster = start(entrance, Fault.NONE, *[Fault.NONE] * others)
    sessions = cluster.connect()
    cluster.change(Fault.NO_MAJORITY, *[Fault.FROZEN] * others)
    assert still_open(sessions) == {0}
    assert set(cluster.connect()) == {0}


@pytest.mark.parametrize(
    ("entrance", "faults", "used"),
    [
        (HTTP, (Fault.DISK, Fault.NONE, Fault.NONE), {1, 2}),
        (FLAGD, (Fault.DISK, Fault.NONE, Fault.NONE), {0, 1, 2}),
        (HTTP, (Fault.DISK, Fault.DISK, Fault.NO_MAJORITY), {0, 1}),
        (HTTP, (Fault.DISK | Fault.NO_MAJORITY, Fault.NO_MAJORITY, Fault.FROZEN), {1}),
    ],
)
def test_a_failed_disk_matters_only_for_http_and_less_than_a_majority(start, entrance, faults, used):
    assert set(start(entrance, *faults).connect()) == used


class NameServer:
    """Has no record for any name, until `address` is set."""

    def __init__(self, udp):
        self._udp = udp
        self.address = None

    def respond(self):
        data, client = self._udp.recvfrom(4096)
        query = dns.Message()
        query.fromStr(data)
        [question] = query.queries
        response = dns.Message(query.id, answer=1, rCode=dns.ENAME if self.address is None else dns.OK)
        response.queries = [question]
        if self.address is not None and question.type == dns.A:
            response.answers = [dns.RRHeader(question.name.name, payload=dns.Record_A(self.address))]
        self._udp.sendto(response.toStr(), client)


def test_the_local_proxy_keeps_its_first_address_until_dns_has_another(tmp_path):
    skip_if_missing(None if shutil.which("haproxy") else "install Debian's package haproxy")
    with ExitStack() as stack:
        udp = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        udp.bind(("127.0.0.1", 0))
        udp.settimeout(TIMEOUT_S)
        names = NameServer(udp)
        old = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        port = old.getsockname()[1]
        new = stack.enter_context(socket.create_server(("127.0.0.2", port)))
        entrance = stack.enter_context(socket.create_server(("127.0.0.1", 0)))

        # The shipped section, in which every duration is 10 ms, including the defaults.
        section = re.search(r"resolvers dns\n(    .*\n)+", (DEPLOY / "haproxy-local.cfg").read_text())[0]
        section = section.replace("parse-resolv-conf", f"nameserver only 127.0.0.1:{udp.getsockname()[1]}")
        section += "".join(f"    {name} 10ms\n" for name in RESOLVER_DURATIONS)
        (tmp_path / "haproxy.cfg").write_text(
            f"{section}listen flagd\n bind fd@{entrance.fileno()}\n maxconn 100\n"
            f" server n1 n1.flags.example:{port} resolvers dns resolve-prefer ipv4 init-addr 127.0.0.1\n"
        )
        command = ["haproxy", "-db", "-f", tmp_path / "haproxy.cfg"]
        stack.callback(stack.enter_context(subprocess.Popen(command, pass_fds=[entrance.fileno()])).kill)

        def reached_after_many_lookups():
            for _ in range(LOOKUPS):
                names.respond()
            session = stack.enter_context(socket.create_connection(entrance.getsockname(), TIMEOUT_S))
            [ready], _, _ = select.select([old, new, session], [], [], TIMEOUT_S)
            assert ready is not session, "HAProxy has dropped the node"
            stack.enter_context(ready.accept()[0])
            return ready

        assert reached_after_many_lookups() is old
        names.address = "127.0.0.2"
        until(lambda: reached_after_many_lookups() is new, TIMEOUT_S, "HAProxy uses the new address")


def test_the_local_proxy_opens_no_port_to_the_network():
    assert set(re.findall(r"bind (\S*):", (DEPLOY / "haproxy-local.cfg").read_text())) == {"127.0.0.1"}
