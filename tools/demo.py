"""`make demo`: run three nodes with example settings on different ports of 127.0.0.1 until Ctrl-C."""

import signal
import subprocess
import sys
import time
from http.client import HTTPException
from pathlib import Path
from urllib.request import urlopen

HTTP_PORTS = {"one": 8080, "two": 8081, "three": 8082}
FLAGD_PORTS = {"one": 8015, "two": 8016, "three": 8017}
GOSSIP = {"one": "127.0.0.1:7946", "two": "127.0.0.1:7947", "three": "127.0.0.1:7948"}
DIRECTORY = Path("demo")
SETTINGS, SCHEMA = "tools/example/settings.yaml", "tools/example/schema.yaml"
ONEVALUE = Path(sys.executable).with_name("onevalue")
START_TIME_MAX_S = 120.0
GUIDE = """
Three nodes share the settings of three teams. Open http://127.0.0.1:8080/ and flip a switch. Then watch the page while
you run these in another terminal:

    {python} tools/example/program.py &    # prints each change of two flags
    {onevalue} flag .shop.checkout off --for 10m -m INC-412
    {onevalue} flag .shop.new_navigation 60%
    {onevalue} get .shop.checkout --url 127.0.0.1:8082
    {onevalue} diff {settings}
    {onevalue} audit .shop.checkout

Then kill node three and restart it:

    kill -9 {pid}
    {restart}      # stop it with Ctrl-C

OpenFeature's flagd providers find the flags at port 8015 (docs/guides/providers.md).
Press Ctrl-C here to stop the nodes. Their data and logs remain in {directory}/.
"""


def command(name: str) -> list[str]:
    where = ["--bind", GOSSIP[name], "--http", str(HTTP_PORTS[name]), "--join", ",".join(GOSSIP.values())]
    serves = ["--flagd", str(FLAGD_PORTS[name]), "--ofrep", "--schema", SCHEMA]
    return [str(ONEVALUE), "run", "--name", name, *where, "--data-dir", str(DIRECTORY / name), *serves]


def responds(url: str) -> bool:
    """Return whether a request to `url` succeeds."""
    try:
        with urlopen(url, timeout=1):
            return True
    except OSError, HTTPException:
        return False


def wait_until_ready(name: str, node: subprocess.Popen[bytes]) -> None:
    """Wait until the node accepts writes. If it fails to start, exit with the last lines of its log."""
    end = time.monotonic() + START_TIME_MAX_S
    while not responds(f"http://127.0.0.1:{HTTP_PORTS[name]}/readyz"):
        if node.poll() is not None or time.monotonic() > end:
            lines = (DIRECTORY / f"{name}.log").read_text().splitlines()
            sys.exit("\n".join([_why_not_ready(name, node), *lines[-3:]]))
        time.sleep(0.1)


def _why_not_ready(name: str, node: subprocess.Popen[bytes]) -> str:
    log = DIRECTORY / f"{name}.log"
    if node.poll() is None:
        return f"node {name} is not ready after {START_TIME_MAX_S:g} s. If the machine is busy, try again. See {log}"
    return f"node {name} failed to start, with exit status {node.returncode}. See {log}"


def write_example() -> None:
    """Write the example's settings, unless an earlier run has left its own."""
    url = f"http://127.0.0.1:{HTTP_PORTS['one']}"
    with urlopen(f"{url}/get", timeout=5) as response:
        if response.read(1) == b"{":
            return
    write = [ONEVALUE, "set", f"@{SETTINGS}", "--url", url, "--json", "-m", "the example settings"]
    subprocess.run(write, stdout=subprocess.DEVNULL, check=True)


def main() -> None:
    """Start the nodes, print the guide, and wait. Always stop the nodes on exit."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    for port in HTTP_PORTS.values():
        if responds(f"http://127.0.0.1:{port}/healthz"):
            sys.exit(f"a node is already running at http://127.0.0.1:{port}: stop it first")
    DIRECTORY.mkdir(exist_ok=True)
    nodes: dict[str, subprocess.Popen[bytes]] = {}
    try:
        for name in HTTP_PORTS:
            with (DIRECTORY / f"{name}.log").open("ab") as log:
                nodes[name] = subprocess.Popen(command(name), stdout=log, stderr=log)
        for name, node in nodes.items():
            wait_until_ready(name, node)
        write_example()
        shown = ONEVALUE.relative_to(Path.cwd()) if ONEVALUE.is_relative_to(Path.cwd()) else ONEVALUE
        restart = " ".join([str(shown), *command("three")[1:]])
        names = {"directory": DIRECTORY, "onevalue": shown, "python": shown.with_name("python"), "settings": SETTINGS}
        print(GUIDE.format(**names, pid=nodes["three"].pid, restart=restart), flush=True)
        for node in nodes.values():
            node.wait()
    except KeyboardInterrupt:
        pass
    finally:
        for node in nodes.values():
            node.terminate()
        for node in nodes.values():
            node.wait()


if __name__ == "__main__":
    main()
