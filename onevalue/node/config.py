"""The options of a node. Each option is declared here, and only here, as a field of `NodeConfig`.

To add an option, add a field. Users can then set the option on the command line and in the environment, and `--help`
shows it. Where docs/options.md lacks the row, a test prints the row.
"""
# ruff: noqa: RUF009  # `option` returns a field, as `dataclasses.field` does

from collections.abc import Sequence
from dataclasses import dataclass, fields
from functools import partial
from pathlib import Path

from twisted.internet.ssl import Certificate

from onevalue.common.addresses import LOOPBACK, HttpAddress, advertised_address, own_address, split_host_port
from onevalue.common.option_text import BYTES, SECONDS
from onevalue.common.secret_files import AuthFile, KeyFile, TokenFile, auth_file, key_file, token_file
from onevalue.common.types import GOSSIP_PORT_DEFAULT, HTTP_PORT_DEFAULT, Address, host_port
from onevalue.common.voters import VOTERS_MAX
from onevalue.document.values import VALUE_SIZE_DEFAULT, VALUE_SIZE_MAX, Value
from onevalue.gossip.serf.join_addresses import TARGETS_MAX
from onevalue.gossip.settings import LAN, LOCAL, WAN, SerfSettings, SpreadSettings, SwimSettings
from onevalue.gossip.wire.schema import META_SIZE_MAX
from onevalue.node.copy_paths import check_folder, check_path
from onevalue.node.http_endpoint import everywhere, read_http
from onevalue.node.option import (
    Option,
    SchemaFile,
    Within,
    cluster_label,
    file_of,
    file_unless_none,
    first_value,
    gossip_setting,
    host_name,
    join_address,
    member_tag,
    node_name,
    one_of,
    option,
    option_list,
    schema_file,
    web_origin,
    yes_or_no,
)
from onevalue.replication.certificates import read_authorities
from onevalue.store.journal.records import HISTORY_MAX_DEFAULT, HISTORY_MAX_LIMIT

CLUSTER_SIZE_MAX = 100_000

VOTERS_MIN = 3

HOST_NAMES_MAX = 64
"""Names in --host-names, and sites in --cors-origin."""

PROFILES = {"lan": LAN, "wan": WAN, "local": LOCAL}

RPC_PORT_DEFAULT = 7373
"""Port at which Serf's tools look for an agent."""

REDIS_PORT_DEFAULT = 6379
"""Port at which clients of Redis look for a server."""

AGENT_DEFAULT: Address = (LOOPBACK, RPC_PORT_DEFAULT)

_SPREAD = SpreadSettings()
_rpc_address = partial(split_host_port, default_port=RPC_PORT_DEFAULT)


def _local_address(default_port: int, text: str) -> Address:
    """Read PORT, which is one of loopback, HOST:PORT or HOST."""
    return split_host_port(f"{LOOPBACK}:{text}" if text.isdecimal() else everywhere(text), default_port)


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeConfig:
    """The checked options of a node. Each field in the first part is one option.

    Attributes:
        name, advertise, bind, http: "" and 0 stand for what users did not give, until `Options` completes them.
        data_dir: None if the node keeps no journal.
        agent: None if the node is a member itself.
        swim, serf: by --profile and --setting.
        spread: settings that no option changes.
        finds_address: nobody has named the address in `advertise`, so the node follows that of its host.
        advertised_name: the name in --advertise, if it had no address at the start; else "".
        ignored: variables of the environment that look like options and are none.
        odd: warnings about options that say who the node is, and look misspelt.
    """

    # The cluster
    join: tuple[str, ...] = option_list(
        "--join HOST[:PORT]: the members to join: a comma list, or the option repeated. The node looks names up again"
        " for each attempt",
        join_address,
        TARGETS_MAX,
        also="CLUSTER_ADDR",
        beside_agent=False,
    )
    name: str = option(
        "--name NAME: the name of this node, unique in the cluster",
        node_name,
        "",
        words=f"the host name, with `-PORT` if the port is not {GOSSIP_PORT_DEFAULT}",
        verbatim="To change it, keep the present folder by --data-dir, and take the old name off the list of members:"
        " `onevalue force-leave` does so",
    )
    advertise: Address = option(
        "--advertise HOST[:PORT]: the address at which other nodes reach this one",
        advertised_address,
        ("", 0),
        words="the address from which the node reaches `--join`, else [loopback](#listening-addresses)",
        also="ADVERTISE_ADDR",
        beside_agent=False,
    )
    bind: Address = option(
        "--bind HOST[:PORT]: the address at which gossip listens, UDP and TCP",
        own_address,
        ("", 0),
        words=f"[as `--join` and `--advertise` need it](#listening-addresses), port {GOSSIP_PORT_DEFAULT}",
        beside_agent=False,
    )
    label: bytes = option(
        "--label LABEL: keeps clusters apart: nodes refuse messages with another label, or with none",
        cluster_label,
        b"",
        verbatim="To change it, stop all nodes first, as those with another label do not hear each other",
        beside_agent=False,
    )
    cluster_name: str = option(
        "--cluster-name NAME: the cluster's name, such as `production`. Nodes refuse those with another name",
        node_name,
        "",
        words="none",
    )
    cluster_size: int | None = option(
        "--cluster-size N: the number of nodes in the cluster. `ack=majority` waits for more than half of them, and the"
        " live page counts against it",
        Within(int, 1, CLUSTER_SIZE_MAX),
        None,
    )
    voters: tuple[str, ...] = option_list(
        "--voters NAME: the nodes that decide each write by majority, a comma list of three or five"
        " ([strict.md](strict.md)). Choose it if exactly one of several writers may win, and not for kill switches,"
        " which must work without a majority",
        node_name,
        VOTERS_MAX,
        verbatim="The list must be the same on all hosts. How to have other voters: docs/strict.md",
        beside_agent=False,
        feature="consensus",
    )
    forget_voters: bool = option(
        "--forget-voters: make a strict cluster open again, from what this node knows ([strict.md](strict.md)). All"
        " other nodes must have stopped",
        yes_or_no,
        False,
        beside_agent=False,
        feature="consensus",
    )
    task_voters: tuple[str, ...] = option_list(
        "--task-voters NAME: the nodes that decide who runs a task by `onevalue once`, a comma list of three or five,"
        " or one for development ([once.md](once.md)). Writes of the value do not need them",
        node_name,
        VOTERS_MAX,
        words="those of `--voters`",
        verbatim="The list must be the same on all hosts. How to have other voters: docs/once.md",
        beside_agent=False,
        feature="tasks",
    )
    tags: tuple[tuple[str, str], ...] = option_list(
        "--tag KEY=VALUE: a tag that all members see; may be repeated",
        member_tag,
        META_SIZE_MAX,
        beside_agent=False,
        verbatim="To change it, restart each host with the other tag, and look where programs and rollouts ask for it",
    )
    join_timeout_s: float = option(
        "--join-timeout S: seconds after which a node takes writes although no member has answered",
        Within(float, 0.01, 3600, SECONDS),
        _SPREAD.join_timeout_s,
    )

    # HTTP
    http: HttpAddress = option(
        "--http WHERE: the port of HTTP, an address such as `10.0.0.1:8080`, or a"
        " [strports description](https://docs.twisted.org/en/stable/core/howto/endpoints.html): `ssl:...` for"
        " [TLS](access.md#tls), `systemd:...` for [a socket of systemd](systemd.md#socket-activation)",
        read_http,
        read_http(str(HTTP_PORT_DEFAULT)),
        words=f"{HTTP_PORT_DEFAULT}, on the addresses of gossip",
    )
    token_file: TokenFile | None = option(
        "--token-file FILE: the tokens of clients: `write TOKEN` or `read TOKEN` on each line"
        " ([access.md](access.md#tokens)). SIGHUP reads the file again",
        file_unless_none(token_file),
        None,
        words="none: everybody may read and write",
    )
    authorities: Sequence[Certificate] | None = option(
        "--ca-file FILE: the authority that signs the certificates of members, PEM. The node then trusts no other",
        lambda text: read_authorities(Path(text)),
        None,
        words="the authorities of the platform",
    )
    host_names: tuple[str, ...] = option_list(
        "--host-names NAME: more names of this host, a comma list, for [browsers](access.md#host-names-and-cors)",
        host_name,
        HOST_NAMES_MAX,
    )
    cors_origins: tuple[str, ...] = option_list(
        "--cors-origin ORIGIN: a web site whose pages may read here, such as `https://shop.example`; may be repeated",
        web_origin,
        HOST_NAMES_MAX,
    )
    ofrep: bool = option(
        "--ofrep: answer programs that ask for feature flags by OFREP ([feature-flags.md](feature-flags.md))",
        yes_or_no,
        False,
        feature="flags",
    )
    redis: Address | None = option(
        "--redis [HOST:]PORT: where clients of Redis read and write the value ([redis.md](redis.md)), on loopback"
        " unless HOST is given. Their AUTH takes the tokens of `--token-file`",
        partial(_local_address, REDIS_PORT_DEFAULT),
        None,
        feature="redis",
    )

    # The value
    initial: Value = option(
        "--initial VALUE: the value before the first write, as JSON. Give all nodes the same",
        first_value,
        first_value("42"),
        is_json=True,
    )
    value_size_max: int = option(
        "--value-size-max N: the largest value that this node lets clients write, in bytes of JSON",
        Within(int, 1, VALUE_SIZE_MAX, BYTES),
        VALUE_SIZE_DEFAULT,
    )
    schema: SchemaFile | None = option(
        "--schema FILE: a JSON Schema that the values of clients must fit"
        " ([rollouts.md](rollouts.md#schema-validation)). SIGHUP reads the file again",
        schema_file,
        None,
        words="none: clients may write any value",
    )
    value_file: Path | None = option(
        "--value-file FILE: a file that always holds the value ([value-file.md](value-file.md))",
        check_path,
        None,
        feature="files",
    )
    value_dir: Path | None = option(
        "--value-dir FOLDER: a folder that always holds the members of the value as files, laid out as a mounted"
        " ConfigMap ([value-file.md](value-file.md#configmap-style-directory))",
        check_folder,
        None,
        feature="files",
    )
    data_dir: Path | None = option(
        "--data-dir FOLDER: the folder in which the node keeps the value",
        Path,
        None,
        words="`$STATE_DIRECTORY`, else `onevalue/NAME` in `$XDG_STATE_HOME` or `~/.local/state`",
        verbatim="To change it, stop the node, move its folder, and name that with its whole path",
    )
    history_max: int = option(
        "--history-max N: the number of states that the node keeps for `onevalue history`. The disk must hold that many"
        " values",
        Within(int, 0, HISTORY_MAX_LIMIT),
        HISTORY_MAX_DEFAULT,
    )
    no_journal: bool = option(
        "--no-journal: keep nothing on the disk, for nodes that you throw away. Wins over `--data-dir`",
        yes_or_no,
        False,
    )

    # Encryption
    key_file: KeyFile | None = option(
        "--key-file FILE: the keys of the cluster: base64 as `serf keygen` prints it, one on each line, or a keyring"
        " file of Serf",
        file_unless_none(key_file),
        None,
        words="none: nothing is encrypted",
    )
    verify_incoming: bool = option(
        "--verify-incoming no: accept messages that are not encrypted, too", yes_or_no, True, beside_agent=False
    )
    verify_outgoing: bool = option("--verify-outgoing no: do not encrypt yet", yes_or_no, True, beside_agent=False)

    # Timing and the log
    profile: str = option(
        "--profile PROFILE: the timing of gossip: `lan`, `wan`, or `local` for one host",
        one_of(*PROFILES),
        "lan",
        beside_agent=False,
    )
    settings: tuple[tuple[str, float | int | bool], ...] = option_list(
        "--setting NAME=VALUE: one setting of gossip, over that of the profile"
        " ([gossip-wire.md](gossip-wire.md#41-settings), 4.1, 5.12 and 7); may be repeated",
        gossip_setting,
        META_SIZE_MAX,
        beside_agent=False,
    )
    broadcast_interval_s: float = option(
        "--broadcast-interval S: seconds between two rounds of anti-entropy, in which nodes compare their states",
        Within(float, 0.01, 3600, SECONDS),
        2.0,
    )
    members_to_notify: int = option(
        "--members-to-notify N: the number of members that the node asks in each round",
        Within(int, 0, 64),
        _SPREAD.members_to_notify,
    )
    debug_interval_s: float = option(
        "--debug-interval S: seconds between two log lines with all members and the state; 0 for none",
        Within(float, 0, 86400, SECONDS),
        0.0,
        words="5 with `twistd onevalue`, else 0",
    )

    # Serf
    rpc: Address | None = option(
        "--rpc HOST[:PORT]: the address at which Serf's own tools reach this node ([serf-tools.md](serf-tools.md))."
        f" Keep it on loopback. The port is {RPC_PORT_DEFAULT}",
        _rpc_address,
        None,
        beside_agent=False,
        feature="serf_rpc",
    )
    rpc_auth_file: AuthFile | None = option(
        "--rpc-auth-file FILE: its first line is the key that those tools must know. SIGHUP reads the file again",
        file_of(partial(auth_file, "rpc-auth-file")),
        None,
        words="none: everybody who reaches the port may use it",
        only_with="--rpc",
        beside_agent=False,
    )
    engine: str = option(
        "--engine agent: take the members from a Serf agent on this host ([agent.md](agent.md))",
        one_of("gossip", "agent"),
        "gossip",
        words="`gossip`: the node is a member itself",
    )
    agent: Address | None = option(
        "--agent HOST[:PORT]: the RPC address of that agent",
        _rpc_address,
        None,
        words=f"`{host_port(*AGENT_DEFAULT)}`",
        only_with="--engine agent",
    )
    agent_auth_file: AuthFile | None = option(
        "--agent-auth-file FILE: the RPC key of that agent",
        file_of(partial(auth_file, "agent-auth-file")),
        None,
        only_with="--engine agent",
    )

    # What follows from the options together
    swim: SwimSettings = LAN
    serf: SerfSettings = SerfSettings()
    spread: SpreadSettings = _SPREAD
    ignored: tuple[str, ...] = ()
    odd: tuple[str, ...] = ()
    finds_address: bool = False
    advertised_name: str = ""


OPTIONS: dict[str, Option] = {
    each.name: each.metadata["option"] for each in fields(NodeConfig) if "option" in each.metadata
}
"""Each option by the field that it sets."""
