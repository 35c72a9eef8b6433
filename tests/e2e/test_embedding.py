"""The example of architecture.md embeds a node in another Twisted application, without changing its process."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.manual.blocks import ROOT
from tools.loopback import reserve_port

pytestmark = pytest.mark.smoke

BEFORE = """
import gc, json, os, resource, signal, sys
from twisted.internet import defer, reactor
from twisted.python import log
import treq

def process():
    patched = {name for name in vars(reactor) if hasattr(type(reactor), name) and callable(getattr(reactor, name))}
    settings = gc.isenabled(), gc.get_threshold(), gc.get_freeze_count(), sys.getswitchinterval()
    files = resource.getrlimit(resource.RLIMIT_NOFILE)
    return repr((sorted(patched), settings, files, signal.getsignal(signal.SIGHUP), log.callWithLogger, os.environ))

resource.setrlimit(resource.RLIMIT_NOFILE, (1024, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
before = process()
"""

AFTER = """
from twisted.application.service import IServiceCollection

async def shop():
    url = f"http://{os.environ['ONEVALUE_HTTP']}/v1/value"
    await (await treq.put(url, json={"open": True})).content()
    [node] = IServiceCollection(application)
    value = await (await treq.get(f"{url}.json")).json()
    with open("result.json", "w") as file:
        json.dump({"value": value, "names": [*node.namedServices], "before": before, "after": process()}, file)

reactor.callWhenRunning(lambda: defer.ensureDeferred(shop()).addErrback(log.err).addBoth(lambda _: reactor.stop()))
"""


def test_an_application_embeds_a_node(tmp_path: Path) -> None:
    page = (ROOT / "docs/extras/twisted.md").read_text("utf-8")
    example = page.partition("```python\n")[2].partition("```")[0]
    (tmp_path / "shop.tac").write_text(BEFORE + example + AFTER)
    ports = {f"ONEVALUE_{name}": f"127.0.0.1:{reserve_port()}" for name in ("HTTP", "BIND")}
    twistd = [Path(sys.executable).with_name("twistd"), "--pidfile=", "-ny", "shop.tac"]
    environ = {**os.environ, **ports, "NOTIFY_SOCKET": "/the/socket/of/the/application"}
    done = subprocess.run(twistd, cwd=tmp_path, env=environ, capture_output=True, text=True, timeout=60, check=True)
    assert "Traceback" not in done.stdout + done.stderr
    result = json.loads((tmp_path / "result.json").read_text())
    assert result["value"] == {"open": True}
    assert {"store", "web", "gossip", "broadcaster"} <= {*result["names"]}
    assert result["after"] == result["before"]
