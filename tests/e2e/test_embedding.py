"""The example of twisted.md embeds a node in another Twisted application, without changing its process."""

import json
import os
import re
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from tests.lab.nodes import TWISTD
from tests.lab.processes import Process, environment
from tests.support.manual.blocks import ROOT
from tests.support.waiting import until
from tools.loopback import reserve_port

pytestmark = pytest.mark.smoke

BEFORE = """
import gc, json, os, resource, signal, sys
from twisted.internet import defer, reactor
from twisted.python import log as old_log
import treq

def process():
    patched = {name for name in vars(reactor) if hasattr(type(reactor), name) and callable(getattr(reactor, name))}
    settings = gc.isenabled(), gc.get_threshold(), gc.get_freeze_count(), sys.getswitchinterval()
    files = resource.getrlimit(resource.RLIMIT_NOFILE)
    handler = signal.getsignal(signal.SIGHUP)
    return repr((sorted(patched), settings, files, handler, old_log.callWithLogger, os.environ))

resource.setrlimit(resource.RLIMIT_NOFILE, (1024, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
before = process()
"""

AFTER = """
from twisted.application.service import IServiceCollection

counted = defer.Deferred()
node.observe(lambda reading: "shop_starts" in reading.value and counted.callback(None))

async def shop():
    url = f"http://{os.environ['ONEVALUE_HTTP']}/v1/value"
    await counted
    await (await treq.put(url, json={"open": True})).content()
    [node] = IServiceCollection(application)
    value = await (await treq.get(f"{url}.json")).json()
    with open("result.json", "w") as file:
        json.dump({"value": value, "names": [*node.namedServices], "before": before, "after": process()}, file)

reactor.callWhenRunning(lambda: defer.ensureDeferred(shop()).addErrback(old_log.err).addBoth(lambda _: reactor.stop()))
"""


def example() -> str:
    page = (ROOT / "docs/guides/twisted.md").read_text("utf-8")
    return page.partition("```python\n")[2].partition("```")[0]


def start_shop(directory: Path, join: str = "") -> Process:
    directory.mkdir()
    (directory / "shop.tac").write_text(example())
    options = {"ONEVALUE_BIND": "127.0.0.1:0", "ONEVALUE_HTTP": "tcp:0:interface=127.0.0.1", "ONEVALUE_JOIN": join}
    return Process(directory.name, [TWISTD, "-ny", "shop.tac"], environment(directory) | options, directory)


def test_two_applications_read_write_and_observe_one_value(tmp_path: Path) -> None:
    with closing(start_shop(tmp_path / "first")) as first:
        until(lambda: "the value is {'shop_starts': 1}" in first.output, 60, "the first observes its write")
        [address] = re.findall(r"reachable at ([\d.:]+)", first.output)
        with closing(start_shop(tmp_path / "second", address)) as second:
            until(lambda: "the value is {'shop_starts': 2}" in second.output, 60, "the second adds to what it read")
            until(lambda: "the value is {'shop_starts': 2}" in first.output, 60, "the first observes that")
    assert "Traceback" not in first.output + second.output


def test_an_application_embeds_a_node(tmp_path: Path) -> None:
    (tmp_path / "shop.tac").write_text(BEFORE + example() + AFTER)
    ports = {f"ONEVALUE_{name}": f"127.0.0.1:{reserve_port()}" for name in ("HTTP", "BIND")}
    twistd = [Path(sys.executable).with_name("twistd"), "--pidfile=", "-ny", "shop.tac"]
    environ = {**os.environ, **ports, "NOTIFY_SOCKET": "/the/socket/of/the/application"}
    done = subprocess.run(twistd, cwd=tmp_path, env=environ, capture_output=True, text=True, timeout=60, check=True)
    assert "Traceback" not in done.stdout + done.stderr
    result = json.loads((tmp_path / "result.json").read_text())
    assert result["value"] == {"open": True}
    assert {"store", "web", "gossip", "broadcaster"} <= {*result["names"]}
    assert result["after"] == result["before"]
