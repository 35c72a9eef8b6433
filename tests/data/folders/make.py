"""Create a data directory with the code of a commit, for tests/e2e/test_data_directories.py.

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
import os
import shutil
import subprocess
import sys
import time
import urllib.request
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from tests.drills.scenes.clock import faked_clock
from tests.support.flags.company import described_flags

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


def ask(name: str, path: str, method: str = "GET", body: Any = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    headers = {"Content-Type": "application/json"}
    request = urllib.request.Request(f"http://{HOSTS[name]}:8080{path}", data, headers, method=method)
    with urllib.request.urlopen(request, timeout=10) as answer:
        return json.load(answer)


def until(check: Any) -> None:
    deadline = time.monotonic() + START_TIME_MAX_S
    while True:
        try:
            if check():
                return
        except OSError:
            pass
        assert time.monotonic() < deadline, "the nodes do not do what they should"
        time.sleep(0.1)


def start(name: str, code: Path, options: list[str]) -> "subprocess.Popen[bytes]":
    command = [str(Path(sys.executable).with_name("twistd")), "--nodaemon", "--pidfile=", "onevalue", f"--name={name}"]
    command += [f"--advertise={HOSTS[name]}", f"--join={','.join(HOSTS.values())}", f"--data-dir={code / name}"]
    environ = {"PATH": os.environ["PATH"], "PYTHONPATH": str(code), "HOME": str(code)}
    environ |= faked_clock("+50y")
    return subprocess.Popen([*command, f"--key-file={code / 'key'}", *options], cwd=code, env=environ)


def main(commit: str, name: str, *options: str) -> None:
    with TemporaryDirectory() as directory:
        code = Path(directory)
        archive = subprocess.run(["git", "archive", commit, "onevalue", "twisted"], capture_output=True, check=True)
        subprocess.run(["tar", "x"], cwd=code, input=archive.stdout, check=True)
        (code / "key").touch(0o600)
        (code / "key").write_text(KEYS[0], encoding="ascii")
        nodes = [start(each, code, list(options)) for each in HOSTS]
        try:
            until(lambda: ask("n1", "/v1/status")["members"]["alive"] == len(HOSTS))
            until(lambda: all(ask(each, "/v1/status")["ready"] for each in HOSTS))
            for value in (7, "v1.2 \u00e4\u20ac", {"release": "v1.2", "percent": 10}):
                ask("n1", "/v1/value?ack=all&author=ann&message=INC-412", "PUT", value)
            ask("n2", "/v1/value?ack=all", "PUT", {"release": "v1.3", "percent": 12.5})
            if not options and "temporary" in ask("n1", "/v1/status"):
                ask("n2", "/v1/value?ack=all", "PUT", NESTED)
                if name.endswith("-large"):
                    ask("n1", "/v1/value?ack=all", "PATCH", described_flags(500))
                    ask("n2", "/v1/value?ack=all", "PATCH", {"shop": {"feature_0": {"enabled": False}}})
                    ask("n1", "/v1/value?ack=all", "PATCH", {"shop": {"feature_20": None}})
                ask("n1", "/v1/value?ack=all&author=ann&for=2592000", "PATCH", OVERRIDE)
            ask("n1", "/v1/keys/install", "POST", {"key": KEYS[1]})
            ask("n1", "/v1/keys/use", "POST", {"key": KEYS[1]})
            time.sleep(2)  # peers and clocks are written a second later
            value, members, keys = ask("n1", "/v1/value"), ask("n1", "/v1/members")["members"], ask("n1", "/v1/keys")
            del value["last_contact_s"]
            said = {
                "options": options,
                "value": abridged(value),
                "history": [abridged(entry) for entry in ask("n1", "/v1/history")["history"]],
                "peers": [
                    f"{each['name']}/{each['address']}:{each['port']}" for each in members if each["name"] != "n1"
                ],
                "keys": sorted(keys["keys"]),
                "primary_keys": sorted(keys["primary_keys"]),
                "temporary": ask("n1", "/v1/status").get("temporary", []),
                "era": (ask("n1", "/v1/status").get("strict") or {}).get("era"),
            }
        finally:
            for node in nodes:
                node.kill()
                node.wait()
        shutil.rmtree(HERE / name, ignore_errors=True)
        shutil.copytree(code / "n1", HERE / name, ignore=shutil.ignore_patterns("lock"))
    text = json.dumps(said, indent=2, ensure_ascii=False)
    (HERE / f"{name}.json").write_text(f"{text}\n", encoding="utf-8")


if __name__ == "__main__":
    main(*sys.argv[1:])
