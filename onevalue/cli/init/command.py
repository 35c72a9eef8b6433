"""The `init` subcommand: generate a cluster's key, tokens and certificate, and print how to use them."""

import argparse
import os
import re
import socket
from collections.abc import Mapping
from pathlib import Path
from shlex import join, quote
from typing import TextIO

from onevalue.cli.connection_options import read_token_file, token_in
from onevalue.cli.init.files import (
    SERVICE_DIRECTORY,
    Files,
    create,
    create_token,
    create_tokens,
    digest_entry,
    exists,
    new_key,
)
from onevalue.cli.init.node_settings import (
    HOST_NAME,
    Family,
    browser_names,
    default_cluster_name,
    family_of,
    host_of,
    tls_options,
    variable_of,
)
from onevalue.cli.init.report import CACHE_STEP, Steps, print_report
from onevalue.cli.init.service import ServiceRequest, init_service
from onevalue.cli.subcommand import Exit, Subcommand, UsageError, path_in
from onevalue.common.security.key_text import encode_key
from onevalue.common.text.option_values import items

_PLAIN_NAME = re.compile(r"\w[\w. -]{0,63}")  # needs no escaping in /etc/default/onevalue


def add_init_options(parser: argparse.ArgumentParser) -> None:
    parser.description = """\
Secure a new cluster: create its key, a token for the administrator, a token for programs, and the nodes' file with \
the digests of both tokens. Run this on one host, and follow the printed steps. Existing files are never changed. For \
a cluster that is running, see docs/operations/security.md.

  onevalue init --service --dir production --join n1,n2,n3      for production: see docs/guides/production.md
  onevalue init --join 10.0.0.1,10.0.0.2,10.0.0.3               for a cluster that you start yourself
  onevalue init                                                 for a single node"""
    parser.add_argument(
        "--service",
        action="store_true",
        help="create all that the systemd service needs: a key, hashed tokens, a certificate and the settings. "
        "Requires --dir, and all nodes in --join",
    )
    parser.add_argument(
        "--tls",
        type=path_in,
        nargs="+",
        action="extend",
        default=[],
        metavar="FILE",
        help="with --service: the PEM files of your own certificate, its key and its CAs, in any order "
        "(default: a new self-signed certificate)",
    )
    parser.add_argument(
        "--host-names",
        action="append",
        default=[],
        metavar="NAME[,NAME...]",
        help="with --service: further DNS names by which clients reach the nodes",
    )
    parser.add_argument(
        "--certificate",
        action="store_true",
        help="also create a self-signed TLS certificate for localhost and the hosts of --join and --proxy",
    )
    parser.add_argument(
        "--join",
        action="append",
        default=[],
        metavar="HOST[,HOST...]",
        help="the nodes, as for `onevalue run --join`. With --service, give no ports: the service uses the defaults",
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
        help="where to put the files (default: /etc for root, otherwise your home directory)",
    )


def init(options: argparse.Namespace, out: TextIO, err: TextIO) -> int:
    name = options.cluster_name or os.environ.get("ONEVALUE_CLUSTER_NAME", "")
    if name and (options.cluster_name or options.service) and not _PLAIN_NAME.fullmatch(name):
        raise UsageError(
            f"--cluster-name: invalid name {name!r}: use up to 64 letters, digits, spaces, '.', '-' or '_'"
        )
    if options.service:
        init_service(ServiceRequest.parse(options, name), out)
    elif options.tls or options.host_names:
        raise UsageError("--tls and --host-names need --service")
    else:
        _init_secrets(options, name, out, err)
    return Exit.DONE


def _init_secrets(options: argparse.Namespace, name: str, out: TextIO, err: TextIO) -> None:
    from onevalue.common.security.secret_files import key_file  # noqa: PLC0415  # it loads Twisted

    hosts = [host for text in options.join for host in items(text)]
    addresses = list(dict.fromkeys(map(host_of, hosts)))
    family = family_of(addresses)
    node_options = _proxy_options(options.proxy, hosts, family)
    is_root = hasattr(os, "geteuid") and os.geteuid() == 0  # Windows has no root
    files = Files.inside((options.dir or (SERVICE_DIRECTORY if is_root else Path.home())).absolute())
    made: dict[Path, bool] = {}
    if options.certificate:
        made |= _create_certificate(files, addresses, options.proxy, err)
        certificate = str(files.certificate)
        node_options = tls_options(
            family, certificate=certificate, key=str(files.tls_key), ca=certificate, all_ports=bool(options.proxy)
        )
    if host_names := browser_names(addresses, options.proxy):
        node_options = {"host-names": ",".join(host_names), **node_options}
    made[files.key] = create(files.key, encode_key(new_key()) + "\n")
    made |= create_tokens(files)
    keys = key_file(files.key).read()  # validates a file that already existed
    name = name or default_cluster_name(keys[0])
    made |= _missing_read_token(files, err)
    steps = _copy_step(files, addresses, options)
    steps |= _start_steps(files, name, hosts, node_options, options)
    steps |= _url_step(files, addresses, family, options)
    steps |= _token_steps(files)
    print_report(made, steps, out)


def _missing_read_token(files: Files, err: TextIO) -> dict[Path, bool]:
    """Create a read token for a kept token file that has none. Programs need it before the nodes do."""
    from onevalue.common.security.tokens import Right, token_file  # noqa: PLC0415  # it loads Twisted

    if token_file(files.tokens).read().count(Right.READ):
        return {}
    made = {files.read_token: create_token(files.read_token)}
    err.write(
        f"warning: {files.tokens} was kept, and has no `read` line. Once all programs send the token in"
        f" {files.read_token.name}, add this line on every node: read {digest_entry(files.read_token)}\n"
    )
    return made


def _create_certificate(files: Files, addresses: list[str], proxy: str | None, err: TextIO) -> dict[Path, bool]:
    from onevalue.common.security.secret_files import named  # noqa: PLC0415  # it loads Twisted
    from onevalue.common.security.self_signed import hosts_missing_from, new_certificate  # noqa: PLC0415  # slow to load

    for present, absent in ((files.certificate, files.tls_key), (files.tls_key, files.certificate)):
        if exists(present) and not exists(absent):
            raise UsageError(f"--certificate: {present} exists without {absent.name}. Move it away to get a new pair")
    hosts = [address.strip("[]") for address in addresses]
    if proxy:
        hosts.append(proxy)
    try:
        certificate, key = new_certificate(hosts)
    except ValueError as error:
        raise UsageError(f"--certificate: invalid host name in --join or --proxy: {error}") from None
    made = {files.tls_key: create(files.tls_key, key)}
    made[files.certificate] = create(files.certificate, certificate, is_public=True)
    remedy = f". For a new certificate, move it and {files.tls_key.name} away"
    with named(str(files.certificate), remedy):
        missing = hosts_missing_from(files.certificate.read_bytes(), hosts)
    if missing:
        err.write(f"warning: {files.certificate} was kept, and does not list {', '.join(missing)}{remedy}\n")
    return made


def _proxy_options(proxy: str | None, hosts: list[str], family: Family) -> dict[str, str]:
    """Return the options, without their dashes, that a node needs behind deploy/haproxy.cfg."""
    if proxy is None:
        return {}
    if not HOST_NAME.fullmatch(proxy):
        raise UsageError(f"--proxy: {proxy!r} is not a host name. Give it without scheme or port, as in flags.example")
    if not hosts:
        raise UsageError("--proxy needs --join, with the hosts behind the proxy")
    return {
        "flagd": f"{family.everywhere}:8015",
        "flagd-proxied": f"{family.everywhere}:8016",
        "ofrep-public": f"{family.everywhere}:8017",
    }


def _copy_step(files: Files, addresses: list[str], options: argparse.Namespace) -> Steps:
    paths = [files.key, files.tokens]
    which = "only these two files"
    if options.certificate:
        paths += [files.certificate, files.tls_key]
        which = "only these four files"
    directory = f"{files.key.parent}/".replace("//", "/")
    elsewhere = [host for host in addresses if not _is_local(host)]
    copies = [join(["scp", "-p", *map(str, paths), f"{host}:{directory}"]) for host in elsewhere]
    return {f"Copy {which} to the other hosts:": copies}


def _start_steps(
    files: Files, name: str, hosts: list[str], node_options: Mapping[str, str], options: argparse.Namespace
) -> Steps:
    run = ["onevalue", "run", "--key-file", str(files.key), "--token-file", str(files.tokens), "--cluster-name", name]
    service = []
    if hosts:
        run += ["--join", ",".join(hosts)]
        service.append(f"echo ONEVALUE_JOIN={quote(','.join(hosts))} >> /etc/default/onevalue")
    service.append(f"echo {quote(f'ONEVALUE_CLUSTER_NAME={name}')} >> /etc/default/onevalue")
    for option, text in node_options.items():
        run += [f"--{option}", text]
        service.append(f"echo {variable_of(option)}={quote(text)} >> /etc/default/onevalue")
    service.append("systemctl restart onevalue")
    start = (
        "If nodes are running without the key, follow docs/operations/security.md instead of these steps.\n"
        "Start the node on every host with this command:"
    )
    if len(hosts) > 1:  # they may be only the seeds of a larger fleet
        start = f"If the cluster has no other nodes, add --cluster-size {len(hosts)} to the options below.\n{start}"
    if options.certificate:  # the service's user cannot read the private key without a drop-in file
        return {
            f"For the systemd service, follow docs/guides/production.md instead of this step.\n{start}": [join(run)]
        }
    steps = {start: [join(run)]}
    if files.key.parent == SERVICE_DIRECTORY:
        steps["Or restart the service (docs/operations/systemd.md) on every host. It picks up both files:"] = service
    return steps


def _url_step(files: Files, addresses: list[str], family: Family, options: argparse.Namespace) -> Steps:
    if len(addresses) > 1 and not options.proxy:
        step = "Give commands and programs all nodes, so that they can avoid one that fails:"
    elif options.certificate:
        step = "Commands and programs must use HTTPS, and trust the certificate:"
        addresses = [family.loopback]
    else:
        return {}
    scheme = "https" if options.certificate else "http"
    urls = ",".join(f"{scheme}://{address}:8080" for address in addresses)
    command = f"export ONEVALUE_URL={quote(urls)}"
    if options.certificate:
        command += f" ONEVALUE_CA_FILE={quote(str(files.certificate))}"
    return {step: [command]}


def _token_steps(files: Files) -> Steps:
    kept = read_token_file(files.tokens)  # a file that was written by hand may have its tokens in clear text
    writer = files.tokens if token_in(kept, writes=True) else files.admin_token
    reader = files.read_token
    as_administrator = f"--token-file {quote(str(writer))}"
    steps = {"Writing needs the administrator's token:": [f"onevalue set .example=1 {as_administrator}"]}
    if exists(reader):
        steps["Give programs the read token, in ONEVALUE_TOKEN:"] = [f"onevalue get --token-file {quote(str(reader))}"]
    steps |= CACHE_STEP
    keep = f"Nodes do not need {writer.name}: move it to an administrator's machine or a password manager."
    if writer == files.tokens:
        keep = f"{writer.name} has that token in clear text. docs/operations/tokens.md shows how to hash it."
    steps[f"{keep}\nGive each person, team and pipeline its own (docs/operations/tokens.md):"] = [
        f"onevalue token create ann --write .shop {as_administrator}"
    ]
    return steps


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
