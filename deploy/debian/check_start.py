"""For preinst: exit with 3 if the new release would refuse to start with the service's settings.

The new files are not unpacked yet, so this runs on the installed release, and uses that release's parser.
It applies the rules of onevalue/node/protection.py that the previous release lacks.
tests/e2e/deployment/test_debian.py compares the two.
"""

import os
import re
import shlex
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import msgpack
from twisted.python.usage import UsageError

from onevalue.common.errors import ConfigError
from onevalue.common.net.addresses import http_at, is_loopback
from onevalue.common.security.tokens import Right
from onevalue.common.types import Address
from onevalue.gossip.agent import rpc
from onevalue.gossip.swim.members import to_address
from onevalue.node.credentials import credential_sources
from onevalue.node.options.config import NodeConfig
from onevalue.node.options.parser import Options
from onevalue.node.protection import client_ports_open_to_others

WOULD_NOT_START = 3
RESPONSE_TIME_MAX_S = 10
SERVICE = "onevalue.service"
REFUSAL = """\
onevalue: the installed release is kept, because the new one would not start.

{reasons}

Or, to leave the node as open as it is, run this. Then repeat the installation.

    echo ONEVALUE_INSECURE=yes >> /etc/default/onevalue
"""
NO_READ_TOKEN = """\
The token file has no `read` line. The new release requires a token for reads, and your programs may have none.
Give them a new token (`openssl rand -hex 32`), and then add the line `read TOKEN` on every node."""  # noqa: S105  # a message
OPEN_FLAGD = """\
Other hosts can read all flags at flagd's port, because there are no tokens (/etc/onevalue.tokens).
Follow "Securing a running cluster" in docs/operations/security.md, or set ONEVALUE_FLAGD_ANONYMOUS=yes."""
OPEN_AGENT = """\
The Serf agent's gossip is not encrypted, so any host that reaches it can write. Start all agents with -encrypt."""


def systemctl(*arguments: str) -> str:
    return subprocess.run(["systemctl", *arguments], capture_output=True, text=True, check=False).stdout


def unit_property(name: str, unit: str = SERVICE) -> str:
    return systemctl("show", "--value", f"--property={name}", unit)


def service_variables() -> dict[str, str]:
    """Return the variables of the next start. As in systemd, the files override the unit."""
    variables = dict(setting.split("=", 1) for setting in shlex.split(unit_property("Environment")))
    for name in re.findall(r"(?m)^(.+) \(ignore_errors=", unit_property("EnvironmentFiles")):
        if Path(name).exists():
            settings = re.findall(r"(?m)^[ \t]*(\w+)[ \t]*=(.*)", Path(name).read_text(errors="replace"))
            variables |= {variable: text.strip().strip("\"'") for variable, text in settings}
    return variables


def outside_the_service(text: str, credentials: dict[str, Path]) -> str:
    """Replace what only the service has: its copies of the credentials, and the socket that it inherits."""
    if text.startswith("systemd:"):
        address = unit_property("Listen", "onevalue.socket").partition(" ")[0]
        return f"unix:{address}" if address.startswith(("/", "@")) else address
    for name, source in credentials.items():
        copy = f"/run/credentials/{SERVICE}/{name}"
        if text == copy and not source.exists():
            return ""
        text = re.sub(f"{re.escape(copy)}(?=:|$)", str(source), text)
    return text


def service_config(variables: dict[str, str]) -> NodeConfig:
    credentials = credential_sources(systemctl("cat", SERVICE))
    command = re.search(r"argv\[\]=\S*onevalue run(.*?) ;", unit_property("ExecStart"))
    arguments = command[1].split() if command else []
    environ = {name: outside_the_service(text, credentials) for name, text in variables.items()}
    options = Options({"STATE_DIRECTORY": "/var/lib/onevalue", **environ})
    options.parseOptions([outside_the_service(argument, credentials) for argument in arguments])
    return options["config"]


def is_agent_open(agent: Address, auth_key: str | None) -> bool:
    """Return whether other hosts can reach the agent's gossip without a key; False if the agent does not say."""
    try:
        with socket.create_connection(agent, RESPONSE_TIME_MAX_S) as connection:
            responses = msgpack.Unpacker(connection.makefile("rb", buffering=0), raw=True)

            def request(command: str, body: object = None) -> None:
                connection.sendall(rpc.encode_request(command, 0, body))
                if error := responses.unpack()[b"Error"]:
                    raise ConnectionError(error)

            request("handshake", rpc.Handshake())
            if auth_key is not None:
                request("auth", rpc.Auth(auth_key))
            request("stats")
            stats = responses.unpack()
            request("members")
            members = responses.unpack()[b"Members"]
    except (OSError, msgpack.OutOfData):
        return False
    [own] = (member for member in members if member[b"Name"] == stats[b"agent"][b"name"])
    host, _ = to_address(own[b"Addr"], own[b"Port"])
    return stats[b"serf"].get(b"encrypted") == b"false" and not is_loopback(host)


def reasons_not_to_start(config: NodeConfig) -> Iterator[str]:
    flagd_ports = [config.flagd, config.flagd_proxied and http_at(*config.flagd_proxied)]
    is_flagd_reachable = not config.flagd_anonymous and any(port and port.open_to_others for port in flagd_ports)
    is_gossip_reachable = config.agent is None and not is_loopback(config.bind[0])
    is_reachable = is_gossip_reachable or any(client_ports_open_to_others(config))
    # Without secrets, the installed release runs a reachable node only as the original program's, which stays exempt.
    is_exempt = config.has_original_variables and config.key_file is None and is_reachable
    if config.token_file is None:
        if is_flagd_reachable and not is_exempt:
            yield OPEN_FLAGD
    elif (is_reachable or is_flagd_reachable) and not config.token_file.read().count(Right.READ):
        yield NO_READ_TOKEN
    if config.agent and is_agent_open(config.agent, config.agent_auth_file and config.agent_auth_file.read()):
        yield OPEN_AGENT


def main() -> int:
    systemctl("daemon-reload")
    try:
        config = service_config(service_variables())
        reasons = [] if config.insecure else list(reasons_not_to_start(config))
    except (UsageError, ConfigError) as error:
        sys.stderr.write(f"onevalue: cannot check whether the node will start: {error}\n")
        return os.EX_CONFIG
    if not reasons:
        return os.EX_OK
    sys.stderr.write(REFUSAL.format(reasons="\n\n".join(reasons)))
    return WOULD_NOT_START


if __name__ == "__main__":
    sys.exit(main())
