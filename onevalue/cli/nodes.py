"""The options that say which node a verb asks, such as `--url` and `--token-file`, and their variables."""

import argparse
import ssl
from pathlib import Path

from onevalue.cli.subcommand import UsageError, path_in, seconds
from onevalue.client.http import trusted_in
from onevalue.client.nodes import DEFAULT_URL, TIMEOUT_S, Nodes, split, url_of, variable

TOKEN_FILE_SIZE_MAX = 65536
"""Largest token file, in bytes."""


def add_node_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of all verbs that ask a node: `--json`, and those that say which node, and how."""
    parser.add_argument("--json", action="store_true", help="print the node's whole answer as JSON")
    where = parser.add_argument_group("which node to ask")
    where.add_argument(
        "--url",
        action="append",
        metavar="HOST[,HOST...]",
        help="ask this node, and the next one if it fails: HOST, HOST:PORT or a URL"
        f" (default: $ONEVALUE_URL, or {DEFAULT_URL})",
    )
    where.add_argument(
        "--token-file", type=path_in, metavar="FILE", help="file of your token (default: the token in $ONEVALUE_TOKEN)"
    )
    where.add_argument(
        "--ca-file",
        metavar="FILE",
        help="PEM file of certificates to trust with https (default: $ONEVALUE_CA_FILE, or the system's)",
    )
    where.add_argument(
        "--timeout",
        type=seconds,
        default=TIMEOUT_S,
        metavar="S",
        help=f"seconds that each node has for its answer (default: {TIMEOUT_S:g})",
    )


def nodes_of(options: argparse.Namespace, *, writes: bool = False) -> Nodes:
    """Return the nodes that the options and the environment name. With `writes`, the token must be one that may write.

    Raises:
        UsageError: a URL, the token or the file of certificates is invalid.
        ConfigError: the token file cannot be read, or other users may read it.
    """
    given = options.url or [variable("ONEVALUE_URL") or DEFAULT_URL]
    try:
        urls = [url_of(node) for text in given for node in split(text)]
    except ValueError as error:
        raise UsageError(f"--url {error}") from None
    if not urls:
        raise UsageError("--url names no node")
    ca_file: str | None = options.ca_file
    if ca_file is None and any(url.startswith("https:") for url in urls):
        ca_file = variable("ONEVALUE_CA_FILE")
    if ca_file is not None:
        ca_file = str(path_in(ca_file))
        _check_ca_file(ca_file)
    if options.token_file is not None:
        token: str | None = token_in(_tokens_in(options.token_file), writes=writes)
        if token is None:
            raise UsageError(f"--token-file {options.token_file} has no token for this. Add a line `write TOKEN`")
    else:
        token = variable("ONEVALUE_TOKEN")
    try:
        return Nodes(urls, token, options.timeout, ca_file)
    except ValueError as error:
        raise UsageError(str(error)) from None


def token_in(text: str, *, writes: bool) -> str | None:
    """Return the first token in a file that may write, or that may read if `writes` is False; None if there is none.

    A line is `write TOKEN`, `read TOKEN`, or TOKEN alone, which counts for both.
    """
    for line in text.splitlines():
        words = line.split()
        if not words or words[0].startswith("#"):
            continue
        if len(words) == 1:
            return words[0]
        if words[0] == "write" or (words[0] == "read" and not writes):
            return words[1]
    return None


def _check_ca_file(path: str) -> None:
    try:
        ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=trusted_in(path))
    except ssl.SSLError:
        raise UsageError(f"--ca-file {path} holds no certificate in PEM, or a broken one") from None
    except OSError as error:
        raise UsageError(f"--ca-file {path} cannot be read: {error.strerror}") from None


def _tokens_in(path: Path) -> str:
    """Return the text of a token file. Only its owner may be able to read it, as with the files of a node."""
    from onevalue.common.secret_files import named, read_secrets  # noqa: PLC0415  # it loads Twisted

    with named(f"--token-file {path}"):
        try:
            return read_secrets(path, "tokens", TOKEN_FILE_SIZE_MAX)
        except FileNotFoundError:  # with --token, or the token in place of its file
            what = f"--token-file {path}: there is no such file"
            raise UsageError(f"{what}. To give the token itself, set ONEVALUE_TOKEN") from None
