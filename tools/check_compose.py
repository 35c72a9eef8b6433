"""Run the services of deploy/compose.yaml without Docker. tools/check_image.py calls this with the image that it built.

Compose validates and resolves the file. Each service then runs with its command, variables, user, mounts and address,
in a network namespace. Directories replace the volumes, and this machine's /usr replaces HAProxy's image.
"""

import json
import os
import shutil
import socket
import ssl
import subprocess
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any

from tests.lab.namespaces import LOCAL
from tests.lab.network import Network
from tests.lab.nodes import ONEVALUE
from tests.lab.processes import Process, environment
from tests.support.waiting import until

FILE = Path(__file__).parents[1] / "deploy/compose.yaml"
COMPOSE = ("docker-compose",) if shutil.which("docker-compose") else ("docker", "compose")
NODES = ("n1", "n2", "n3")
WITHIN_S = 120.0
OWN_PROCESS_TREE = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc")


def resolved() -> dict[str, Any]:
    text = LOCAL.run(*COMPOSE, "--file", str(FILE), "config", "--format", "json")
    return json.loads(text.replace("$$", "$"))  # the output is a Compose file again, so it is still escaped


class Project:
    def __init__(self, directory: Path, buildah: tuple[str, ...], network: Network) -> None:
        self.directory = directory
        self.buildah = buildah
        self.services = resolved()["services"]
        self.image = json.loads(LOCAL.run(*buildah, "inspect", "localhost/onevalue"))["Docker"]["config"]
        self.hosts = {"init": network.host()}
        self.hosts["init"].unplug()
        for name in (*NODES, "proxy"):
            self.hosts[name] = network.host(self.services[name]["networks"]["default"]["ipv4_address"])
        self.processes: dict[str, Process] = {}
        self.secrets = directory / "copied"

    def start(self, name: str, command: list[str] | None = None) -> Process:
        """Run a command, by default the service's own, in a new container of a service."""
        service = self.services[name]
        limits = [f"--ulimit={kind}={limit}:{limit}" for kind, limit in service.get("ulimits", {}).items()]
        container = LOCAL.run(*self.buildah, "from", *limits, "--pull-never", "localhost/onevalue").strip()
        root = Path(LOCAL.run(*self.buildah, "mount", container).strip())
        flags = ["--isolation=chroot", f"--user={service.get('user', self.image['User'])}"]
        flags += [f"--env={variable}={text}" for variable, text in service["environment"].items()]
        flags += [f"--cap-drop={capability}" for capability in service.get("cap_drop", [])]
        flags += [self._mount(volume, root) for volume in service["volumes"]]
        if "build" not in service:
            flags.append("--volume=/usr:/usr:ro")
        if command is None:
            command = (service.get("entrypoint") or self.image["Entrypoint"]) + (service.get("command") or [])
        words = [*OWN_PROCESS_TREE, *self.buildah, "run", *flags, container, "--", *command]
        return Process(name, words, environment(self.directory), self.directory, machine=self.hosts[name])

    def _mount(self, volume: dict[str, Any], root: Path) -> str:
        source = self.directory / volume["source"]
        if volume["type"] == "volume" and not source.exists():
            source.mkdir()
            covered = root / volume["target"].lstrip("/")
            if covered.exists():  # Docker gives a new volume the owner and mode of the image's directory
                shutil.copymode(covered, source)
                os.chown(source, covered.stat().st_uid, covered.stat().st_gid)
        access = "ro" if volume.get("read_only") else "rw"
        return f"--volume={source}:{volume['target']}:{access}"

    def complete(self, name: str, command: list[str] | None = None) -> None:
        process = self.start(name, command)
        assert process.wait(WITHIN_S) == 0, process.output

    def up(self) -> None:
        self.complete("init")
        if not self.secrets.exists():  # only once, so that new secrets would lock the clients out
            shutil.copytree(self.directory / "secrets", self.secrets)
        self.processes = {name: self.start(name) for name in (*NODES, "proxy")}
        until(self._is_healthy, WITHIN_S, "the proxy reaches a healthy cluster", poll_s=1)

    def _is_healthy(self) -> bool:
        for process in self.processes.values():
            process.assert_running()
        return self.onevalue("read", "members").stdout.count("alive") == len(NODES)

    def onevalue(self, token: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        environ = environment(self.directory) | {
            "ONEVALUE_URL": "https://localhost:8080",
            "ONEVALUE_CA_FILE": str(self.secrets / "onevalue.crt"),
            "ONEVALUE_TOKEN": (self.secrets / f"onevalue-{token}.token").read_text().strip(),
        }
        with self.hosts["proxy"].inside():
            return subprocess.run(
                [*ONEVALUE, *arguments], env=environ, capture_output=True, text=True, check=False, timeout=WITHIN_S
            )

    def administer(self, *arguments: str) -> str:
        done = self.onevalue("admin", *arguments)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def anonymous(self, port: int, method: str, path: str, body: str | None = None) -> tuple[int, Any]:
        context = ssl.create_default_context(cafile=self.secrets / "onevalue.crt")
        connection = HTTPSConnection("localhost", port, timeout=WITHIN_S, context=context)
        with self.hosts["proxy"].inside(), closing(connection):
            connection.request(method, path, body)
            response = connection.getresponse()
            return response.status, json.load(response)

    def wait_for_checkout(self, expected: bool) -> None:
        request = (8017, "POST", "/ofrep/v1/evaluate/flags/shop.checkout", '{"context": {}}')
        until(lambda: self.anonymous(*request)[1]["value"] is expected, WITHIN_S, f"browsers get {expected}", poll_s=1)

    def flagd_responds(self) -> bool:
        context = ssl.create_default_context(cafile=self.secrets / "onevalue.crt")
        with self.hosts["proxy"].inside():
            plain = socket.create_connection(("127.0.0.1", 8015), WITHIN_S)
        with context.wrap_socket(plain, server_hostname="onevalue") as connection:
            connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
            return connection.recv(9)[3:4] == b"\x04"  # a SETTINGS frame


def check_compose(directory: Path, buildah: tuple[str, ...]) -> None:
    directory.mkdir()
    with closing(Network()) as network:
        project = Project(directory, buildah, network)
        project.up()
        project.complete("n1", project.image["Healthcheck"]["Test"][1:])
        project.administer("set", ".shop.checkout=true", ".shop.browser_flags.checkout=true")
        project.wait_for_checkout(True)
        until(project.flagd_responds, WITHIN_S, "the proxy reaches flagd's port", poll_s=1)

        assert json.loads(project.administer("status", "--json"))["exposure"] == []
        assert project.anonymous(8080, "GET", "/v1/value")[0] == HTTPStatus.UNAUTHORIZED
        assert "403" in project.onevalue("read", "set", ".shop.checkout=false").stderr
        assert not list(directory.glob("*-secrets/*.token"))

        project.processes["n1"].close()
        project.administer("flag", ".shop.checkout", "off")
        project.wait_for_checkout(False)

        for process in project.processes.values():
            process.close()
        project.up()
        project.wait_for_checkout(False)
