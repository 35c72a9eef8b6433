"""Start a node as Docker and Kubernetes do, query it, and stop it. tools/check_image.py runs this in the image.

The arguments are the image's entry point and health check, as JSON.
"""

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

USER = 7946
START_TIME_MAX_S = 60.0
FLAG = "http://127.0.0.1:8080/ofrep/v1/evaluate/flags/sale"
DEAD_PROXY = "http://127.0.0.1:9"

OPTIONS = {
    "ONEVALUE_OFREP": "yes",
    "ONEVALUE_SCHEMA": "/tmp/schema.json",
    "ONEVALUE_KEY_FILE": "/etc/keys",
    "ONEVALUE_PORT": "tcp://10.96.0.7:8080",  # Kubernetes sets this if a service is named onevalue
    "http_proxy": DEAD_PROXY,  # Docker sets this if it is configured with a proxy
}


def check_options() -> None:
    """Write a flag and read it back. Fail if an option has no effect."""
    subprocess.run(["onevalue", "set", '{"sale": true}'], check=True)
    with build_opener(ProxyHandler({})).open(FLAG, data=b"{}", timeout=5) as response:
        assert json.load(response)["value"] is True, "OFREP does not know the flag"
    refused = subprocess.run(["onevalue", "set", "13", "--yes"], capture_output=True, check=False)
    assert refused.returncode, "the schema is not enforced"
    assert list(Path("/data").glob("*.sqlite")), "the value is not in the volume"


def check_refusal(entrypoint: list[str], environ: dict[str, str]) -> None:
    """Fail if a node that other hosts could reach starts without tokens."""
    reachable = {**environ, "ONEVALUE_HTTP": "0.0.0.0:8080"}
    done = subprocess.run(entrypoint, env=reachable, capture_output=True, timeout=START_TIME_MAX_S, check=False)
    assert b"ONEVALUE_INSECURE=yes" in done.stderr, "an open node is not refused"


def main() -> None:
    """Start the node, wait for its health check, query it, stop it, and print its version."""
    entrypoint, health = map(json.loads, sys.argv[1:])
    assert os.getuid() == os.getgid() == USER, "the image runs as the wrong user"
    Path(OPTIONS["ONEVALUE_SCHEMA"]).write_text('{"not": {"const": 13}}', encoding="ascii")
    environ, log = {**os.environ, **OPTIONS}, Path("/tmp/log")
    check_refusal(entrypoint, environ)
    with log.open("wb") as output:
        node = subprocess.Popen(entrypoint, env=environ, stdout=output, stderr=output)
    try:
        deadline = time.monotonic() + START_TIME_MAX_S
        while subprocess.run(health, env=environ, capture_output=True, check=False).returncode:
            assert node.poll() is None, "the node exited"
            assert time.monotonic() < deadline, "the health check never passed"
            time.sleep(0.1)
        check_options()
        node.terminate()
        assert node.wait(START_TIME_MAX_S) in {0, -signal.SIGTERM}, "the node did not stop cleanly"
        assert "Members: " not in log.read_text(), "periodic debug logging is enabled"
    except BaseException:
        sys.stderr.write(log.read_text())
        raise
    finally:
        node.kill()
    print(subprocess.run(["onevalue", "version"], capture_output=True, check=True, text=True).stdout.split()[1])


if __name__ == "__main__":
    main()
