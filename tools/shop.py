"""`make shop`: run examples/shop on three nodes with tokens, on 127.0.0.1, until Ctrl-C."""

import os
import signal
import socket
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, suppress
from pathlib import Path

from tools.build_provider import npm, pack
from tools.demo import GOSSIP, HTTP_PORTS, ONEVALUE, START_TIME_MAX_S, responds

SHOP = Path("examples/shop")
DIRECTORY = Path("demo/shop")
PUBLIC_PORTS = {"one": 8017, "two": 8018, "three": 8019}
STOREFRONT_PORT = 8000
ORDERS_PORT = 8001
PROGRAMS = {
    "orders": [sys.executable, "-m", "uvicorn", "api:app", "--port", str(ORDERS_PORT), "--no-access-log"],
    "storefront": ["node", "server.js"],
}
GUIDE = """
The shop is open at http://127.0.0.1:8000/. Watch it while you run these in another terminal:

    export PATH="$PWD/.venv/bin:$PATH" ONEVALUE_TOKEN=$(cat {directory}/team.token)
    onevalue flag .shop.gift_wrap 100% --rule germany --where country=DE    # a launch, for ann and zoë
    onevalue flag .shop.wholesale --add users=acme --for 14d                # a higher limit for acme
    kill -9 {pid:<63} # node three fails
    onevalue flag .shop.checkout off -m INC-412                             # the kill switch still works
    onevalue status

The same token opens the flags' page at http://127.0.0.1:8080/.
Press Ctrl-C here to stop everything. The data and logs remain in {directory}/.
"""


def install(shop: Path) -> None:
    """Install the storefront's packages, with the provider of this clone, and build the page."""
    with tempfile.TemporaryDirectory() as directory:
        npm("install", "--no-save", "--ignore-scripts", "--include=dev", pack(Path(directory)), cwd=shop)
    npm("run", "build", cwd=shop)


def urls(ports: dict[str, int]) -> str:
    return ",".join(f"http://127.0.0.1:{port}" for port in ports.values())


def environment() -> dict[str, str]:
    """Return the user's variables, without those that may point to a real cluster."""
    return {name: text for name, text in os.environ.items() if not name.startswith("ONEVALUE_")}


def onevalue(*arguments: str | Path) -> str:
    done = subprocess.run([ONEVALUE, *arguments], env=environment(), capture_output=True, text=True, check=False)
    if done.returncode:
        sys.exit(done.stderr)
    return done.stdout


def start(stack: ExitStack, name: str, command: list[str], cwd: Path, **variables: str) -> subprocess.Popen[bytes]:
    with (DIRECTORY / f"{name}.log").open("ab") as log:
        process = subprocess.Popen(command, cwd=cwd, env=environment() | variables, stdout=log, stderr=log)
    stack.enter_context(process)
    stack.callback(process.terminate)
    return process


def wait_for(url: str, processes: dict[str, subprocess.Popen[bytes]]) -> None:
    end = time.monotonic() + START_TIME_MAX_S
    while not responds(url):
        for name, process in processes.items():
            if process.poll() is not None:
                sys.exit(f"{name} failed to start. See {DIRECTORY / name}.log")
        if time.monotonic() > end:
            sys.exit(f"{url} does not respond after {START_TIME_MAX_S:g} s. See the logs in {DIRECTORY}")
        time.sleep(0.1)


def node_command(name: str) -> list[str]:
    return [
        *(str(ONEVALUE), "run", "--name", name, "--data-dir", name, "--cluster-name", "shop"),
        *("--bind", GOSSIP[name], "--join", ",".join(GOSSIP.values())),
        *("--http", str(HTTP_PORTS[name]), "--ofrep-public", str(PUBLIC_PORTS[name])),
        *("--key-file", "onevalue.key", "--token-file", "onevalue.tokens"),
    ]


def set_up_team() -> None:
    """Apply the flags and create the team's token, unless an earlier run has."""
    file = DIRECTORY / "team.token"
    if file.exists():
        return
    as_administrator = ("--token-file", DIRECTORY / "onevalue-admin.token")
    onevalue("apply", SHOP / "prod.yaml", "--yes", *as_administrator)
    token = onevalue("token", "create", "shop-team", "--write", ".shop", *as_administrator)
    file.touch(mode=0o600)
    file.write_text(token)


def run(stack: ExitStack) -> None:
    onevalue("init", "--dir", DIRECTORY)
    processes = {name: start(stack, name, node_command(name), DIRECTORY) for name in HTTP_PORTS}
    for port in HTTP_PORTS.values():
        wait_for(f"http://127.0.0.1:{port}/readyz", processes)
    set_up_team()
    variables = {
        "ONEVALUE_URL": urls(HTTP_PORTS),
        "ONEVALUE_TOKEN": (DIRECTORY / "onevalue-read.token").read_text().strip(),
        "ONEVALUE_CACHE_DIR": str(DIRECTORY.absolute() / "cache"),
        "OFREP_URL": urls(PUBLIC_PORTS),
        "PORT": str(STOREFRONT_PORT),
    }
    for name, command in PROGRAMS.items():
        processes[name] = start(stack, name, command, SHOP, **variables)
    wait_for(f"http://127.0.0.1:{STOREFRONT_PORT}/api/prices", processes)
    print(GUIDE.format(directory=DIRECTORY, pid=processes["three"].pid), flush=True)
    for process in processes.values():
        process.wait()


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    for port in (STOREFRONT_PORT, ORDERS_PORT, *HTTP_PORTS.values(), *PUBLIC_PORTS.values()):
        try:
            socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            sys.exit(f"the shop needs port {port}: stop the program that uses it, such as `make run`")
    with suppress(KeyboardInterrupt), ExitStack() as stack:
        print(f"Building {SHOP}, and starting three nodes.", flush=True)
        install(SHOP)
        run(stack)


if __name__ == "__main__":
    main()
