"""The `init` subcommand: generate a cluster's key and tokens, and print how to use them."""

import argparse
import os
import re
import secrets
import socket
from collections.abc import Iterable, Mapping
from hashlib import sha256
from pathlib import Path
from shlex import join, quote
from typing import TextIO

from onevalue.cli.nodes import read_token_file, token_in
from onevalue.cli.subcommand import CommandError, Exit, Subcommand, UsageError, path_in
from onevalue.common.key_text import encode_key
from onevalue.common.option_text import items

KEY_SIZE = 32  # AES-256
TOKEN_SIZE = 32

SERVICE_DIRECTORY = Path("/etc")  # where deploy/onevalue.service looks for both files

TOKENS = """\
# This token allows writing any key, sending events and removing nodes. A name after it, as in "write TOKEN ann",
# is recorded as the author of each write.
write {write}
# Anonymous reads are allowed. To require a token for reading, {read}
"""

_PLAIN_NAME = re.compile(r"\w[\w. -]{0,63}")  # needs no escaping in /etc/default/onevalue
_HOST_NAME = re.compile(r"[\w-]+(\.[\w-]+)*", re.ASCII)


def add_init_options(parser: argparse.ArgumentParser) -> None:
    parser.description = """\
Secure a cluster: create a key file, which nodes need in order to join, and a token file, which clients need in \
order to write. Run this on one host, and follow the printed steps. Existing files are never changed.

  onevalue init --digests --join 10.0.0.1,10.0.0.2,10.0.0.3     for a cluster: list all its nodes
  onevalue init                                                 for a single node

For nodes behind a proxy without TLS, add --proxy. docs/guides/production.md sets up a proxy with TLS."""
    parser.add_argument(
        "--digests",
        action="store_true",
        help="put only the token's digest into the token file, and the token into a file that nodes do not need",
    )
    parser.add_argument(
        "--join", action="append", default=[], metavar="HOST[,HOST...]", help="the nodes, as for `onevalue run --join`"
    )
    parser.add_argument(
        "--cluster-name",
        metavar="NAME",
        help="keeps this cluster apart from others. If it already has a name, use that "
        "(default: $ONEVALUE_CLUSTER_NAME, or a name derived from the key)",
    )
    parser.add_argument(
        "--proxy",
        metavar="HOST",
        help="the name of a proxy in front of the nodes, such as flags.example. "
        "The printed commands then serve programs and browsers through it",
    )
    parser.add_argument(
        "--dir",
        type=path_in,
        metavar="DIR",
        help="where to put the files, on all hosts (default: /etc for root, otherwise your home directory)",
    )


def init(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    from onevalue.common.secret_files import key_file  # noqa: PLC0415  # it loads Twisted
    from onevalue.common.tokens import token_file  # noqa: PLC0415  # it loads Twisted

    name = options.cluster_name or os.environ.get("ONEVALUE_CLUSTER_NAME", "")
    if options.cluster_name and not _PLAIN_NAME.fullmatch(name):
        raise UsageError(
            f"--cluster-name: invalid name {name!r}: use up to 64 letters, digits, spaces, '.', '-' or '_'"
        )
    hosts = [host for text in options.join for host in items(text)]
    proxy_options = _proxy_options(options.proxy, hosts)
    elsewhere = [host for host in map(_host_of, hosts) if not _is_local(host)]
    is_root = hasattr(os, "geteuid") and os.geteuid() == 0  # Windows has no root
    directory = (options.dir or (SERVICE_DIRECTORY if is_root else Path.home())).absolute()
    key = directory / "onevalue.key"
    tokens = directory / "onevalue.tokens"
    own = directory / "onevalue-admin.token"
    made = {key: _create(key, encode_key(secrets.token_bytes(KEY_SIZE)) + "\n")}
    write = secrets.token_hex(TOKEN_SIZE)
    read = f"uncomment the next line.\n#read {secrets.token_hex(TOKEN_SIZE)}"
    if options.digests and not os.path.exists(tokens):  # noqa: PTH110  # Path.exists raises if access is denied
        made[own] = _create(own, f"{write}\n")  # first, so that an interruption leaves no digest without its token
        write = _digest_entry(own)
        read = 'add a line "read sha256:DIGEST".'
    made[tokens] = _create(tokens, TOKENS.format(write=write, read=read))
    keys = key_file(key).read()  # validates a file that already existed
    name = name or f"cluster-{sha256(b'cluster name' + keys[0]).hexdigest()[:6]}"
    token_file(tokens).read()
    if token_in(read_token_file(tokens), writes=True):
        own = tokens
        if options.digests:
            err.write(
                f"warning: {tokens} was kept, and has a token in clear text."
                " docs/operations/tokens.md shows how to hash it\n"
            )
    out.writelines(f"{'made' if new else 'kept'}  {path}\n" for path, new in made.items())
    out.write(_next_steps(key, tokens, own, name, hosts, elsewhere, proxy_options))
    return Exit.DONE


def _proxy_options(proxy: str | None, hosts: list[str]) -> dict[str, str]:
    """Return the options, without their dashes, that a node needs behind deploy/haproxy.cfg."""
    if proxy is None:
        return {}
    if not _HOST_NAME.fullmatch(proxy):
        raise UsageError(f"--proxy: {proxy!r} is not a host name. Give it without scheme or port, as in flags.example")
    if not hosts:
        raise UsageError("--proxy needs --join, with the hosts behind the proxy")
    return {"host-names": proxy, "flagd": "0.0.0.0:8015", "flagd-proxied": "0.0.0.0:8016"}


def _digest_entry(path: Path) -> str:
    from onevalue.common.secret_files import named  # noqa: PLC0415  # it loads Twisted
    from onevalue.common.tokens import DIGEST_PREFIX, parse_tokens  # noqa: PLC0415

    with named(str(path), ". Or move the file away"):
        [digest] = parse_tokens(f"write {token_in(read_token_file(path), writes=True) or ''}").rights
    return DIGEST_PREFIX + digest.hex()


def _create(path: Path, text: str) -> bool:
    """Create a file that only its owner can read. If it already exists, leave it and return False."""
    from onevalue.common.data_directory import DIRECTORY_MODE, FILE_MODE  # noqa: PLC0415  # it loads Twisted

    try:
        if path.exists():
            return False
        path.parent.mkdir(mode=DIRECTORY_MODE, parents=True, exist_ok=True)
        with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, FILE_MODE), "w") as file:
            file.write(text)
    except OSError as error:
        raise CommandError(f"cannot create {path}: {error.strerror}. Choose another directory with --dir") from None
    return True


def _next_steps(
    key: Path,
    tokens: Path,
    own: Path,
    name: str,
    hosts: Iterable[str],
    elsewhere: Iterable[str],
    proxy_options: Mapping[str, str],
) -> str:
    directory = f"{key.parent}/".replace("//", "/")
    copies = [join(["scp", "-p", str(key), str(tokens), f"{host}:{directory}"]) for host in elsewhere]
    joined = ["--join", ",".join(hosts)] if hosts else []
    run = join(
        ["onevalue", "run", "--key-file", str(key), "--token-file", str(tokens), "--cluster-name", name, *joined]
    )
    settings = []
    if hosts:
        settings.append(f"echo ONEVALUE_JOIN={quote(','.join(hosts))} >> /etc/default/onevalue")
    settings.append(f"echo {quote(f'ONEVALUE_CLUSTER_NAME={name}')} >> /etc/default/onevalue")
    for option, text in proxy_options.items():
        run += f" --{option} {text}"
        settings.append(f"echo ONEVALUE_{option.upper().replace('-', '_')}={text} >> /etc/default/onevalue")
    finds_both = key.parent == SERVICE_DIRECTORY
    keep = "Keep that token for administrators. To record who uses it, add a name after it in the file: write TOKEN ann"
    if own != tokens:
        keep = f"Nodes do not need {own.name}: move it to an administrator's machine or a password manager."
    steps = {
        f"Copy {'both files' if own == tokens else 'only these two files'} to the other hosts:": copies,
        "Start the node on every host with this command. First stop any nodes that run without the key:": [run],
        "Or restart the service (docs/operations/systemd.md) on every host. It picks up both files:": (
            [*settings, "systemctl restart onevalue"] if finds_both else []
        ),
        "Writing needs the token. Anyone can read, unless you change that in the token file:": [
            f"onevalue set .example=1 --token-file {quote(str(own))}"
        ],
        f"{keep}\nGive each person, team and pipeline its own (docs/operations/tokens.md):": [
            f"onevalue token create ann --write .shop --token-file {quote(str(own))}"
        ],
    }
    return "".join("\n    ".join([f"\n{what}\n", *lines]) + "\n" for what, lines in steps.items() if lines)


def _host_of(text: str) -> str:
    """Return the host of HOST or HOST:PORT, in scp's syntax."""
    from onevalue.common.addresses import split_host_port  # noqa: PLC0415  # rarely needed

    try:
        host, _ = split_host_port(text, 0)
    except ValueError as error:
        raise UsageError(f"--join: {text!r} {error}") from None
    return f"[{host}]" if ":" in host else host


def _is_local(host: str) -> bool:
    """Return whether `host` is this machine. Copying a file onto itself would empty it."""
    try:
        family, kind, _, _, address = socket.getaddrinfo(host.strip("[]"), 0, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind) as probe:
            probe.bind(address)  # only succeeds for local addresses
    except OSError:
        return False
    return True


INIT = Subcommand(add_init_options, init)
