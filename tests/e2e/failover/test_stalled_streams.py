"""Programs wait out a node that stalls during a rollout, and nobody takes that for harm."""

import sys
from collections import defaultdict
from functools import partial
from itertools import cycle, groupby

import pytest
import pytest_twisted

from onevalue.web.watch.watchers import FAST_STREAMS_MAX
from tests.lab.certificates import Authority
from tests.lab.command_process import ROOT
from tests.lab.nodes import ONEVALUE
from tests.lab.processes import Process, environment
from tests.lab.sandbox import SEEN_WITHIN_S
from tests.lab.secured_processes import AS_ADMIN, READ, WRITE, tls_node, token_file
from tests.support.waiting import at_once, eventually, pause

STALL_S = 3.0
ROLLOUT_TIME_MAX_S = 120
PROGRAMS_PER_SCRIPT_MAX = 50

BLOCKING = """
import os, socket, sys, threading, onevalue
sys.setswitchinterval(0.5)  # hundreds of threads share this GIL, and each that waits for it wakes up this often
watches = []
for host in sys.argv[1:]:
    socket.gethostname = lambda host=host: host
    urls = os.environ["ONEVALUE_URL"].split(",")
    nodes = onevalue.Nodes(urls, os.environ["ONEVALUE_TOKEN"], ca_file=os.environ["ONEVALUE_CA_FILE"])
    watched = nodes.watch(name="api")
    watched.observe(lambda reading, host=host: os.write(1, f"read {host} {reading.value['v']}\\n".encode()))
    watches.append((watched, watched.value))
threading.Event().wait()
"""

TWISTED = """
import os, pathlib, socket, sys
from twisted.internet import defer, reactor, ssl
from twisted.logger import globalLogBeginner, textFileLogObserver
from twisted.web.client import BrowserLikePolicyForHTTPS
from onevalue.client import Client
globalLogBeginner.beginLoggingTo([textFileLogObserver(sys.stderr)], redirectStandardIO=False)
tls = BrowserLikePolicyForHTTPS(ssl.Certificate.loadPEM(pathlib.Path(os.environ["ONEVALUE_CA_FILE"]).read_bytes()))
async def start():
    for host in sys.argv[1:]:
        socket.gethostname = lambda host=host: host
        client = Client(reactor, os.environ["ONEVALUE_URL"].split(","), token=os.environ["ONEVALUE_TOKEN"], tls=tls)
        watched = client.watch(name="api")
        watched.observe(lambda reading, host=host: print("read", host, reading.value["v"], flush=True))
        await watched.ready()
defer.ensureDeferred(start())
reactor.run()
"""
"""Each of these scripts runs many programs, which nodes take for replicas on as many hosts."""


async def cluster_with_tokens(sandbox, authority, *, uses_tls):
    options = ["--token-file", str(token_file(sandbox, f"write {WRITE}", f"read {READ}"))]
    make_node = partial(tls_node, sandbox, authority) if uses_tls else sandbox.node
    nodes = [make_node(name, options=options) for name in ("n1", "n2", "n3")]
    for node in nodes:
        node.join = [each.host for each in nodes]
    await at_once(*(node.start() for node in nodes))

    async def have_all_written():
        return (await nodes[0].call("PUT", "/v1/value?ack=3", json={"v": "old"}, headers=AS_ADMIN)).status == 200

    await eventually(have_all_written, SEEN_WITHIN_S, "all nodes have the first value")
    return nodes


def values_read(scripts):
    """Return the values that each program has read, in order. A write of another key repeats a value."""
    values = defaultdict(list)
    for script in scripts:
        for line in script.output.splitlines():
            if line.startswith("read "):
                _, host, value = line.split()
                values[host].append(value)
    return [[value for value, _ in groupby(sequence)] for sequence in values.values()]


AT_THE_LIMIT = (FAST_STREAMS_MAX, False)
"""A rollout makes each program send a request a second. With TLS, both ends of so many would not fit on two cores."""


@pytest.mark.alone  # on a busy machine, the stall lasts so long that an alarm is correct
@pytest.mark.parametrize(("count", "uses_tls"), [(8, True), AT_THE_LIMIT])
@pytest_twisted.ensureDeferred
async def test_a_stall_during_a_rollout_causes_no_alarm_rollback_or_gap(sandbox, count, uses_tls):
    authority = Authority.new(sandbox.directory / "ca")
    nodes = await cluster_with_tokens(sandbox, authority, uses_tls=uses_tls)
    stalling, *others = nodes

    def start(name, command, token, nodes):
        environ = environment(sandbox.directory) | {
            "PYTHONPATH": str(ROOT),
            "ONEVALUE_URL": ",".join(node.url for node in nodes),
            "ONEVALUE_TOKEN": token,
            "ONEVALUE_CA_FILE": str(authority.file),
        }
        return Process(name, command, environ, sandbox.directory)

    async def fleet():
        return (await others[-1].call("GET", "/v1/fleet?programs=true", headers=AS_ADMIN)).json()

    async def are_all_counted():
        programs = (await fleet())["programs"]
        return programs["connected"] == programs["have"] == count

    hosts = [f"host-{number}" for number in range(count)]
    script_count = max(2, count // PROGRAMS_PER_SCRIPT_MAX)
    scripts = [
        start(f"script-{index}", [sys.executable, "-c", source, *hosts[index::script_count]], READ, nodes)
        for index, source in zip(range(script_count), cycle([BLOCKING, TWISTED]))
    ]
    await eventually(are_all_counted, SEEN_WITHIN_S, "all programs are counted")
    rollout = start("rollout", [*ONEVALUE, "rollout", ".v=new", "--stages", "50%,100%", "--every", "5s"], WRITE, others)

    async def have_canaries_read():
        return values_read(scripts).count(["old", "new"]) >= count // 2

    await eventually(have_canaries_read, SEEN_WITHIN_S, "the canaries have the new value")
    stalling.process.signal("STOP")
    assert (await others[0].call("PATCH", "/v1/value", json={"banner": "sale"}, headers=AS_ADMIN)).status == 200
    await pause(STALL_S)
    stalling.process.signal("CONT")

    alarms = []
    while rollout.running:
        check = start("status", [*ONEVALUE, "status", "--check"], READ, others)
        if await check.ended(ROLLOUT_TIME_MAX_S):
            alarms.append(check.output)
        await pause(1)
    assert rollout.status == 0, rollout.output
    assert alarms == []
    await eventually(are_all_counted, SEEN_WITHIN_S, "each program is counted once")
    assert values_read(scripts) == [["old", "new"]] * count
    assert [script.name for script in scripts if "moved to" in script.output] == []
    assert [script.name for script in scripts if "no node has sent" in script.output] == []
    assert [process.name for process in (*scripts, *nodes) if "Traceback" in process.output] == []
