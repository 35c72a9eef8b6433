"""For preinst: exit with 3 if the new release would refuse to start with the service's settings.

The new files are not unpacked yet, so this runs on the installed release, 0.13, and uses that release's parser.
The rule is that of onevalue/node/protection.py, and tests/e2e/deployment/test_debian.py compares the two.
"""

import json
import os
import re
import shlex
import ssl
import subprocess
import sys
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path

from twisted.python.usage import UsageError

from onevalue.common.net.addresses import http_at, is_loopback
from onevalue.node.credentials import credential_sources
from onevalue.node.options.config import OPTIONS, NodeConfig
from onevalue.node.options.declarations import yes_or_no
from onevalue.node.options.parser import Options

WOULD_NOT_START = 3
RESPONSE_TIME_MAX_S = 10
SERVICE = "onevalue.service"
REFUSAL = """\
onevalue: the installed release is kept, because the new one would not start: any host that reaches this node can write.
It lacks {lacking}.
To keep the cluster open for now, run this on each host, and repeat the installation:

    echo ONEVALUE_INSECURE=yes >> /etc/default/onevalue

Then follow "Securing a running cluster" in docs/operations/security.md.
Do not just give this node a new key, which would cut it off from its peers.
"""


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


def has_key(config: NodeConfig) -> bool:
    return config.key_file is not None or (config.data_dir is not None and (config.data_dir / "keyring.json").exists())


def missing_protections(config: NodeConfig) -> list[str]:
    is_gossip_reachable = config.agent is None and not is_loopback(config.bind[0])
    is_redis_reachable = config.redis is not None and http_at(*config.redis).open_to_others
    missing = []
    if is_gossip_reachable or config.http.open_to_others:
        if not has_key(config):
            missing.append("a key (/etc/onevalue.key)")
        elif not config.verify_incoming:
            missing.append("ONEVALUE_VERIFY_INCOMING=yes")
    if (config.http.open_to_others or is_redis_reachable) and config.token_file is None:
        missing.append("tokens (/etc/onevalue.tokens)")
    if config.rpc is not None and http_at(*config.rpc).open_to_others and config.rpc_auth_file is None:
        missing.append("ONEVALUE_RPC_AUTH_FILE")
    return missing


def is_original_use(config: NodeConfig, variables: dict[str, str]) -> bool:
    """Return whether the node is exempt. Only the running node can show that its value has no keys."""
    originals = [option for option in OPTIONS.values() if option.also and not variables.get(option.variable)]
    if not any(variables.get(option.also) for option in originals) or has_key(config) or config.token_file:
        return False
    host = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(config.http.host, config.http.host)  # noqa: S104  # not a bind
    connection = HTTPConnection(host, config.http.port, RESPONSE_TIME_MAX_S)
    if config.http.scheme == "https":
        context = ssl._create_unverified_context()  # noqa: S323, SLF001  # this host's own node, and no secret is sent
        connection = HTTPSConnection(host, config.http.port, timeout=RESPONSE_TIME_MAX_S, context=context)
    try:
        connection.request("GET", "/get")
        return not isinstance(json.load(connection.getresponse()), dict)
    except (OSError, ValueError):
        return False


def is_declared_open(variables: dict[str, str]) -> bool:
    try:
        return yes_or_no(variables.get("ONEVALUE_INSECURE", "no"))
    except ValueError:  # the new release would refuse that value
        return False


def main() -> int:
    if "insecure" in OPTIONS:  # the installed release has the rule already
        return os.EX_OK
    systemctl("daemon-reload")
    variables = service_variables()
    try:
        config = service_config(variables)
    except UsageError as error:
        sys.stderr.write(f"onevalue: cannot check whether the node will start: {error}\n")
        return os.EX_CONFIG
    missing = missing_protections(config)
    if is_declared_open(variables) or not missing or is_original_use(config, variables):
        return os.EX_OK
    sys.stderr.write(REFUSAL.format(lacking=" and ".join(missing)))
    return WOULD_NOT_START


if __name__ == "__main__":
    sys.exit(main())
