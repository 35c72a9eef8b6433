"""All mutually compatible node options. End-to-end tests enable them by default.

Users combine options, and a bug in one may only show in another. A test that needs an option off declares it, with a
reason: `@pytest.mark.without("key-file")`. Options on the test's own command line take precedence.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path

from onevalue.node.options.config import (
    FLAGD_PORT_DEFAULT,
    OFREP_PUBLIC_PORT_DEFAULT,
    OPTIONS,
    REDIS_PORT_DEFAULT,
    RPC_PORT_DEFAULT,
)

KEY = "b25lIGtleSBmb3IgYWxsIG5vZGVzIG9mIGEgdGVzdCE="

ORIGIN = "https://shop.example"

APART: Mapping[str, str] = {
    "join": "the tests give it",
    "name": "the tests give it",
    "advertise": "the tests give it",
    "bind": "as `advertise`",
    "http": "as `advertise`, and TLS",
    "data-dir": "the tests give it",
    "no-journal": "the tests give it",
    "from": "such a node accepts no writes",
    "token-file": "requests need a token then",
    "ca-file": "for TLS",
    "voters": "writes are others then",
    "task-voters": "they must all be there once",
    "forget-voters": "for the end of `voters`",
    "cluster-size": "what counts as a majority then",
    "engine": "nodes do without half of the options then",
    "agent": "with `engine`",
    "agent-auth-file": "with `engine`",
    "rpc-auth-file": "Serf's tools need a key then",
    "flagd-proxied": "needs a proxy; the conformance tests give it",
    "flagd-anonymous": "weaker than the default",
    "insecure": "weaker than the default; nodes on the hosts of a network get it",
    "verify-incoming": "weaker than the default",
    "verify-outgoing": "weaker than the default",
    "initial": "another value",
    "value-size-max": "another number",
    "history-max": "another number",
    "join-timeout": "another time",
    "profile": "another time",
    "setting": "another time",
    "broadcast-interval": "another time",
    "members-to-notify": "another number",
    "debug-interval": "another time",
}
"""Options that are not on in every test, and why."""


OF_AGENTS = ("key-file", "label", "tag")
"""Options that a Serf agent must have, too, or that its tools show. The agents of the tests have none of them."""

BESIDE_AGENT = tuple(each.name for each in OPTIONS.values() if not each.beside_agent)
"""Options that a node refuses with `--engine agent`."""


def every_option(directory: Path, name: str, host: str, without: Sequence[str] = ()) -> dict[str, str]:
    """Return all mutually compatible options, as environment variables.

    Args:
        directory: for the files that options name.
        name: name of the node.
        host: a loopback address that only this node uses.
        without: names of options that are to be missing, without their dashes.
    """
    key, schema = directory / "every.key", directory / "every.schema.json"
    if not key.exists():
        key.touch(0o600)
        key.write_text(KEY, encoding="ascii")
        schema.write_text('{"$comment": "any value"}', encoding="ascii")
    together = {
        "cluster-name": "tests",
        "host-names": "onevalue.example",
        "tag": "of=tests",
        "label": "tests",
        "cors-origin": ORIGIN,
        "ofrep": "yes",
        "ofrep-public": f"{host}:{OFREP_PUBLIC_PORT_DEFAULT}",
        "flagd": f"{host}:{FLAGD_PORT_DEFAULT}",
        "flags-file": str(directory / f"{name}.flags"),
        "audit-file": str(directory / f"{name}.audit"),
        "redis": f"{host}:{REDIS_PORT_DEFAULT}",
        "rpc": f"{host}:{RPC_PORT_DEFAULT}",
        "key-file": str(key),
        "schema": str(schema),
        "value-file": str(directory / f"{name}.value"),
        "value-dir": str(directory / f"{name}.values"),
    }
    return {variables()[each]: text for each, text in together.items() if each not in without}


def every_option_of_pages(directory: Path) -> dict[str, str]:
    """Return the options for the documentation's commands, whose clusters start without a key."""
    found = every_option(directory, "n1", "127.0.0.1", without=("key-file", "label", "tag"))
    files = {"value-file": "every.value", "value-dir": "every.values", "flags-file": "every.flags"}
    files["audit-file"] = "every.audit"
    return {**found, **{variables()[option]: name for option, name in files.items()}}


def variables() -> dict[str, str]:
    return {each.name: each.variable for each in OPTIONS.values()}
