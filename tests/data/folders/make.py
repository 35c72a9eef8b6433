"""Create a data directory with the code of a commit, for tests/e2e/smoke/test_earlier_data.py.

    python -m tests.data.folders.make COMMIT NAME [OPTION...]

Two nodes of that version share a cluster. The first takes writes, learns one, gets a second key, and is killed, so that
a part of its journal is still in the log of SQLite. Its directory is saved as NAME, and its status as NAME.json.
Each further OPTION is one of the nodes, such as --voters=n1,n2,n3.
If NAME ends in `-large`, the document exceeds 64 KiB, so the journal stores patches.

If the release supports TTLs, the last write leaves one pending. The nodes' clocks are 50 years ahead (libfaketime),
which keeps its deadline in the future.
"""

import hashlib
import json
import shutil
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from tests.drills.scenes.clock import faked_clock
from tests.lab.nodes import NodeProcess, start_all
from tests.lab.releases import code_of
from tests.support.flags.company import described_flags
from tests.support.waiting import until

HERE = Path(__file__).parent
HOSTS = {"n1": "127.0.21.1", "n2": "127.0.21.2", "n3": "127.0.21.3"}
KEYS = ("b25lIGtleSBmb3IgYWxsIG5vZGVzIG9mIGEgdGVzdCE=", "YW5vdGhlciBrZXkgZm9yIHRoZSBzYW1lIG5vZGVzISE=")
START_TIME_MAX_S = 30.0
NESTED = {"checkout": True, "log": {"level": {"app": "info", "db": "info"}}, "pay": {"limits": {"eu": 100, "us": 200}}}
OVERRIDE = {"checkout": False, "log": {"level": {"app": "debug"}}}
RECORDED_SIZE_MAX = 1024


def abridged(state):
    """Replace a large value with its hash, so that NAME.json stays readable."""
    text = json.dumps(state["value"], sort_keys=True).encode()
    if len(text) <= RECORDED_SIZE_MAX:
        return state
    return {**state, "value": f"sha256:{hashlib.sha256(text).hexdigest()}"}


def query(node: NodeProcess, method: str, path: str, body: Any = None) -> Any:
    response = node.request(method, path, body, timeout_s=10)
    assert response.status == 200, response.text
    return response.json()


def main(commit: str, name: str, *options: str) -> None:
    with TemporaryDirectory() as directory:
        key = Path(directory, "key")
        key.touch(0o600)
        key.write_text(KEYS[0], encoding="ascii")
        environ = {"PYTHONPATH": code_of(commit), **faked_clock("+50y")}
        shared = {"join": list(HOSTS.values()), "options": [f"--key-file={key}", *options], "environ": environ}
        nodes = [NodeProcess(node_name, host, Path(directory), **shared) for node_name, host in HOSTS.items()]
        n1, n2, _ = nodes
        try:
            start_all(nodes, START_TIME_MAX_S)
            until(lambda: n1.statuses() == dict.fromkeys(HOSTS, "alive"), START_TIME_MAX_S, "n1 sees all nodes")
            for value in (7, "v1.2 \u00e4\u20ac", {"release": "v1.2", "percent": 10}):
                query(n1, "PUT", "/v1/value?ack=all&author=ann&message=INC-412", value)
            query(n2, "PUT", "/v1/value?ack=all", {"release": "v1.3", "percent": 12.5})
            if not options and "temporary" in query(n1, "GET", "/v1/status"):
                query(n2, "PUT", "/v1/value?ack=all", NESTED)
                if name.endswith("-large"):
                    query(n1, "PATCH", "/v1/value?ack=all", described_flags(500))
                    query(n2, "PATCH", "/v1/value?ack=all", {"shop": {"feature_0": {"enabled": False}}})
                    query(n1, "PATCH", "/v1/value?ack=all", {"shop": {"feature_20": None}})
                query(n1, "PATCH", "/v1/value?ack=all&author=ann&for=2592000", OVERRIDE)
            query(n1, "POST", "/v1/keys/install", {"key": KEYS[1]})
            query(n1, "POST", "/v1/keys/use", {"key": KEYS[1]})
            time.sleep(2)  # peers and clocks are written a second later
            value = query(n1, "GET", "/v1/value")
            members = query(n1, "GET", "/v1/members")["members"]
            keys = query(n1, "GET", "/v1/keys")
            del value["last_contact_s"]
            said = {
                "options": options,
                "value": abridged(value),
                "history": [abridged(entry) for entry in query(n1, "GET", "/v1/history")["history"]],
                "peers": [
                    f"{each['name']}/{each['address']}:{each['port']}" for each in members if each["name"] != "n1"
                ],
                "keys": sorted(keys["keys"]),
                "primary_keys": sorted(keys["primary_keys"]),
                "temporary": query(n1, "GET", "/v1/status").get("temporary", []),
                "era": (query(n1, "GET", "/v1/status").get("strict") or {}).get("era"),
            }
        finally:
            for node in nodes:
                node.close()
        shutil.rmtree(HERE / name, ignore_errors=True)
        shutil.copytree(n1.data_dir, HERE / name, ignore=shutil.ignore_patterns("lock"))
    text = json.dumps(said, indent=2, ensure_ascii=False)
    (HERE / f"{name}.json").write_text(f"{text}\n", encoding="utf-8")


if __name__ == "__main__":
    main(*sys.argv[1:])
