"""The options of a node with `--from`, which serves a file on this host and is never part of a cluster."""

from collections.abc import Collection, Mapping
from dataclasses import replace
from secrets import token_hex

from onevalue.common.errors import OptionError
from onevalue.common.net.addresses import LOOPBACK, is_loopback
from onevalue.common.protocol.file_cluster import FILE_CLUSTER
from onevalue.node.options.config import FLAGD_PORT_DEFAULT, OPTIONS, NodeConfig

_PORTS = ("http", "flagd", "ofrep_public")
_ALLOWED = {*_PORTS, "source", "ofrep", "host_names", "cors_origins", "value_file", "flags_file", "no_journal"}


def options_for_file(given: Mapping[str, str], from_environment: Collection[str]) -> dict[str, str]:
    """Return the texts of the options, by field. The environment may be that of a real cluster, so most is ignored."""
    for field in sorted(given.keys() - _ALLOWED):
        if OPTIONS[field].name not in from_environment:
            raise OptionError(f"--{OPTIONS[field].name}", "cannot be used with --from, which only serves a file")
    kept = {field: text for field, text in given.items() if field in _ALLOWED}
    every_language = {"ofrep": "yes", "flagd": str(FLAGD_PORT_DEFAULT)}
    # No other node has this label, so none can join.
    alone = {"no_journal": "yes", "bind": f"{LOOPBACK}:0", "label": token_hex(), "name": "file", "initial": "{}"}
    return every_language | kept | alone


def serving_file(config: NodeConfig) -> NodeConfig:
    for field in _PORTS:
        address = getattr(config, field)
        if address is not None and address.scheme and not is_loopback(address.host):
            raise OptionError(f"--{OPTIONS[field].name}", "must be on loopback with --from, which has no tokens")
    return replace(config, cluster_name=FILE_CLUSTER)
