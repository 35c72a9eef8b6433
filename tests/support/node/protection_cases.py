"""Settings of a node, each with the protections that it lacks. No test listens on their addresses."""

from pathlib import Path

from tests.lab.every_option import KEY

REACHABLE = {"ONEVALUE_ADVERTISE": "192.0.2.1"}
WITH_KEY = {"ONEVALUE_KEY_FILE": "{secrets}/key"}
WITH_TOKENS = {"ONEVALUE_TOKEN_FILE": "{secrets}/tokens"}
WITHOUT_READ_TOKEN = {"ONEVALUE_TOKEN_FILE": "{secrets}/writers"}
FLAGD = {"ONEVALUE_FLAGD": "0.0.0.0:8015"}
SECURED = REACHABLE | WITH_KEY | WITH_TOKENS

Cases = dict[str, tuple[dict[str, str], list[str]]]

CASES: Cases = {
    "secured": (SECURED, []),
    "no read token": (SECURED | WITHOUT_READ_TOKEN, ["`read`"]),
    "no read token, declared open": (SECURED | WITHOUT_READ_TOKEN | {"ONEVALUE_INSECURE": "yes"}, []),
    "no read token on loopback": (WITHOUT_READ_TOKEN, []),
    "no read token, HTTP on loopback": (
        SECURED | WITHOUT_READ_TOKEN | {"ONEVALUE_HTTP": "127.0.0.1:8080"},
        ["`read`"],
    ),
    "no read token for Redis": (WITHOUT_READ_TOKEN | {"ONEVALUE_REDIS": "0.0.0.0:6379"}, ["`read`"]),
    "no read token for flagd": (WITHOUT_READ_TOKEN | FLAGD, ["`read`"]),
    "flagd": (FLAGD, ["onevalue.tokens"]),
    "flagd behind a proxy": ({"ONEVALUE_FLAGD": "8015", "ONEVALUE_FLAGD_PROXIED": "0.0.0.0:8016"}, ["onevalue.tokens"]),
    "flagd with tokens": (FLAGD | WITH_TOKENS, []),
    "flagd for anyone": (FLAGD | {"ONEVALUE_FLAGD_ANONYMOUS": "yes"}, []),
    "flagd in the original use": (FLAGD | {"ADVERTISE_ADDR": "192.0.2.1"}, []),
    "public flags": ({"ONEVALUE_OFREP_PUBLIC": "0.0.0.0:8017"}, []),
    "loopback": ({"ONEVALUE_JOIN": "127.0.0.2", "ONEVALUE_REDIS": "6379", "ONEVALUE_RPC": "localhost"}, []),
    "open": (REACHABLE, ["onevalue.key", "onevalue.tokens"]),
    "declared open": (REACHABLE | {"ONEVALUE_INSECURE": "yes"}, []),
    "declared closed": (REACHABLE | {"ONEVALUE_INSECURE": "no"}, ["onevalue.key", "onevalue.tokens"]),
    "only a key": (REACHABLE | WITH_KEY, ["onevalue.tokens"]),
    "only tokens": (REACHABLE | WITH_TOKENS, ["onevalue.key"]),
    "a key, and HTTP on loopback": (REACHABLE | WITH_KEY | {"ONEVALUE_HTTP": "127.0.0.1:8080"}, []),
    "only gossip is reachable": (REACHABLE | {"ONEVALUE_HTTP": "127.0.0.1:8080"}, ["onevalue.key"]),
    "only HTTP is reachable": (WITH_TOKENS | {"ONEVALUE_HTTP": "tcp:8080"}, ["onevalue.key"]),
    "plaintext is accepted": (SECURED | {"ONEVALUE_VERIFY_INCOMING": "no"}, ["verify"]),
    "Redis": ({"ONEVALUE_REDIS": "0.0.0.0:6379"}, ["onevalue.tokens"]),
    "Redis with tokens": (WITH_TOKENS | {"ONEVALUE_REDIS": "0.0.0.0:6379"}, []),
    "RPC": (SECURED | {"ONEVALUE_RPC": "0.0.0.0"}, ["rpc"]),
    "RPC with its key": (SECURED | {"ONEVALUE_RPC": "0.0.0.0", "ONEVALUE_RPC_AUTH_FILE": "{secrets}/key"}, []),
    "beside an agent": ({"ONEVALUE_ENGINE": "agent", "ONEVALUE_HTTP": "tcp:8080"}, ["onevalue.key", "onevalue.tokens"]),
    "the original's variable with a key": (WITH_KEY | {"ADVERTISE_ADDR": "192.0.2.1"}, ["onevalue.tokens"]),
}
_PROTECTIONS = ("onevalue.key", "verify", "onevalue.tokens", "rpc", "`read`", "-encrypt")


def with_secrets(variables: dict[str, str], directory: Path) -> dict[str, str]:
    """Create the files that a case may name, and return its variables with their paths."""
    writer = "write 0123456789abcdef\n"
    for name, text in {"key": KEY, "tokens": f"{writer}read fedcba9876543210", "writers": writer}.items():
        (directory / name).touch(0o600)
        (directory / name).write_text(text, encoding="ascii")
    return {name: text.format(secrets=directory) for name, text in variables.items()}


def named_in(refusal: str) -> list[str]:
    return [protection for protection in _PROTECTIONS if protection in refusal.lower()]
