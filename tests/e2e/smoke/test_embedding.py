"""The example of twisted.md embeds a node in another Twisted application, without changing its process."""

import json
import os
import signal
import subprocess
import sys
from contextlib import ExitStack, closing
from pathlib import Path

from onevalue import Nodes
from tests.lab.nodes import TWISTD
from tests.lab.processes import Process, environment
from tests.support.manual.blocks import ROOT
from tests.support.waiting import until
from tools.loopback import reserve_port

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

async def shop():
    url = f"http://{os.environ['ONEVALUE_HTTP']}/v1/value"
    [node] = IServiceCollection(application)
    await node.get()
    await (await treq.put(url, json={"open": True}, headers={"If-Match": "*"})).content()
    value = await (await treq.get(f"{url}.json")).json()
    with open("result.json", "w") as file:
        json.dump({"value": value, "names": [*node.namedServices], "before": before, "after": process()}, file)

reactor.callWhenRunning(lambda: defer.ensureDeferred(shop()).addErrback(old_log.err).addBoth(lambda _: reactor.stop()))
"""

KILL_ON_SIGNAL = """
import signal
from twisted.internet import defer, reactor

signal.signal(signal.SIGUSR2, lambda *_: reactor.callFromThread(defer.ensureDeferred, kill_checkout("payments fail")))
"""


def example(index: int = 0) -> str:
    page = (ROOT / "docs/guides/twisted.md").read_text("utf-8")
    blocks = page.partition("## Embedding a node")[2].split("```python\n")[1:]
    return blocks[index].partition("```")[0]


def free_address() -> str:
    return f"127.0.0.1:{reserve_port()}"


def start_shop(directory: Path, bind: str, *, join: str = "", http: str = "127.0.0.1:0") -> Process:
    directory.mkdir()
    (directory / "shop.tac").write_text(example() + KILL_ON_SIGNAL)
    options = {"ONEVALUE_BIND": bind, "ONEVALUE_HTTP": http, "ONEVALUE_JOIN": join}
    return Process(directory.name, [TWISTD, "-ny", "shop.tac"], environment(directory) | options, directory)


def test_three_applications_that_start_together_obey_one_kill_switch(tmp_path: Path) -> None:
    addresses = {name: free_address() for name in ("first", "second", "third")}
    shops = []
    with ExitStack() as stack:
        for name, address in addresses.items():
            shop = start_shop(tmp_path / name, address, join=",".join(addresses.values()))
            shops.append(stack.enter_context(closing(shop)))
        until(lambda: "checkout is on" in shops[0].output, 60, "the first applies the default")
        os.kill(shops[0].pid, signal.SIGUSR2)
        until(lambda: all("checkout is off" in shop.output for shop in shops), 60, "all apply the switch")
    for shop in shops:
        assert "checkout is on" not in shop.output.partition("checkout is off")[2]
        assert "Traceback" not in shop.output


def test_the_guides_test_leaves_the_cluster_in_its_environment_alone(tmp_path: Path) -> None:
    (tmp_path / "test_shop.py").write_text(example(1))
    gossip = free_address()
    http = free_address()
    with closing(start_shop(tmp_path / "real", gossip, http=http)) as real:
        until(lambda: "checkout is on" in real.output, 60, "the real node is ready")
        environ = environment(tmp_path) | {"ONEVALUE_JOIN": gossip}
        trial = [sys.executable, "-m", "twisted.trial", "./test_shop.py"]
        done = subprocess.run(trial, cwd=tmp_path, env=environ, capture_output=True, text=True, timeout=60, check=False)
        assert "PASSED (successes=1)" in done.stdout, done.stdout + done.stderr
        assert Nodes([f"http://{http}"]).get().value == {"checkout": True}


def test_the_guides_fixture_works_under_pytest(tmp_path: Path) -> None:
    (tmp_path / "test_shop.py").write_text(example(2))
    command = [sys.executable, "-m", "pytest", "-p", "pytest_twisted"]
    environ = environment(tmp_path) | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(command, cwd=tmp_path, env=environ, capture_output=True, text=True, timeout=60, check=False)
    assert " 1 passed" in done.stdout, done.stdout + done.stderr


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
