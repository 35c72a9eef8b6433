"""Connection options, such as `--url` and `--token-file`, and their environment variables."""

import argparse
import errno
import os
import ssl
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from onevalue.cli.node_choice import Choice, choose
from onevalue.cli.output.progress import activity
from onevalue.cli.subcommand import UsageError, path_in, seconds
from onevalue.client.failover import CLOSED, Outcome, Request
from onevalue.client.http import TRUNCATED, trusted_in
from onevalue.client.nodes import DEFAULT_URL, TIMEOUT_S, Nodes, split, url_of, variable
from onevalue.client.responses import Response
from onevalue.common.errors import UnreachableError
from onevalue.common.fitness import FITNESS_HEADER

REFUSED_WRITE_PAUSE_S = 0.25

_INTERRUPTIONS = frozenset((CLOSED, TRUNCATED, os.strerror(errno.ECONNRESET)))
_T = TypeVar("_T")


class _CommandNodes(Nodes):
    """Names the awaited node in the progress line, and repeats an interrupted read or a write that got 503."""

    def read(
        self, path: str, more_s: float = 0.0, known: str | None = None, *, is_for_program: bool = False
    ) -> Response:
        return retrying_once(partial(super().read, path, more_s, known, is_for_program=is_for_program))

    def write(self, *arguments: Any, **options: Any) -> Response:
        """Keep trying for `timeout_s` after a 503. A proxy takes seconds to notice that a node is restarting."""
        until_s = time.monotonic() + self.timeout_s
        may_be_restarting = False
        while True:
            try:
                return super().write(*arguments, **options)
            except UnreachableError as error:  # nothing was written
                may_be_restarting |= 503 in error.failures
                if not may_be_restarting or time.monotonic() >= until_s:
                    raise
                with activity(f"retrying: {error}"):
                    time.sleep(REFUSED_WRITE_PAUSE_S)

    def send(self, url: str, request: Request, more_s: float = 0.0) -> Outcome:
        with activity(f"waiting for {url}"):
            return super().send(url, request, more_s)


class ChoosingNodes(_CommandNodes):
    """Chooses one of several nodes at the first read, and sends later requests there.

    Attributes:
        repeated_options: the credentials and the message, for a command that repeats the write at another node.
    """

    repeated_options: Sequence[str] = ()
    _choice: Choice | None = None

    @property
    def partitioned(self) -> list[str]:
        """The URLs that were skipped for lack of a majority, unless a failover has led there after all."""
        if self._choice is None:
            return []
        return [url for url in self._choice.partitioned if url != self.urls[0]]

    @property
    def untried(self) -> list[str]:
        """The URLs that the choice did not need, unless a failover has led there after all."""
        if self._choice is None:
            return []
        return [url for url in self._choice.untried if url != self.urls[0]]

    def read(
        self, path: str, more_s: float = 0.0, known: str | None = None, *, is_for_program: bool = False
    ) -> Response:
        if self._choice is not None:
            return super().read(path, more_s, known, is_for_program=is_for_program)
        request = Request("GET", path, headers={FITNESS_HEADER: "true"})

        def choose_within(added_s: float) -> Choice:
            return choose(self.urls, partial(self.send, request=request, more_s=more_s + added_s))

        self._choice = retrying_once(partial(self._impatiently, choose_within))
        self.urls = self._choice.urls
        return self._choice.response

    def ask(self, path: str, document: Mapping[str, Any], more_s: float = 0.0) -> Response:
        self._require_choice()
        return super().ask(path, document, more_s)

    def post(self, *arguments: Any, **options: Any) -> Response:
        self._require_choice()
        return super().post(*arguments, **options)

    def _require_choice(self) -> None:
        if self._choice is None:
            self.read("/v1/value")


def retrying_once(read: Callable[[], _T]) -> _T:
    """A proxy closes its connections to a node that it marks down, and sends the next one to another node."""
    try:
        return read()
    except UnreachableError as error:
        if _INTERRUPTIONS.isdisjoint(error.failures):
            raise
    return read()


def add_node_options(parser: argparse.ArgumentParser) -> None:
    """Add `--json` and the connection options, which all subcommands that contact a node share."""
    parser.add_argument("--json", action="store_true", help="print JSON")
    where = parser.add_argument_group("connection options")
    where.add_argument(
        "--url",
        action="append",
        metavar="HOST[,HOST...]",
        help=f"nodes to try, in order: HOST, HOST:PORT or a URL (default: $ONEVALUE_URL, or {DEFAULT_URL})",
    )
    where.add_argument(
        "--token-file",
        type=path_in,
        metavar="FILE",
        help="file containing your token (default: the token in $ONEVALUE_TOKEN)",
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
        help=f"seconds to wait for each node (default: {TIMEOUT_S:g})",
    )


def nodes_of(options: argparse.Namespace, *, writes: bool = False) -> Nodes:
    """Return a client for the nodes that the options or environment name. With `writes`, it uses a write token."""
    given = options.url or [variable("ONEVALUE_URL") or DEFAULT_URL]
    try:
        urls = [url_of(node) for text in given for node in split(text)]
    except ValueError as error:
        raise UsageError(f"--url {error}") from None
    if not urls:
        raise UsageError("--url is empty")
    ca_file: str | None = options.ca_file
    if ca_file is None and has_https(urls):
        ca_file = variable("ONEVALUE_CA_FILE")
    if ca_file is not None:
        ca_file = str(path_in(ca_file))
        _check_ca_file(ca_file)
    if options.token_file is not None:
        token: str | None = token_in(read_token_file(options.token_file), writes=writes)
        if token is None:
            remedy = "A digest is not a token: name a file with the token itself, or with a line `write TOKEN`"
            raise UsageError(f"--token-file {options.token_file} contains no suitable token. {remedy}")
    else:
        token = variable("ONEVALUE_TOKEN")
    try:
        return _CommandNodes(urls, token, options.timeout, ca_file)
    except ValueError as error:
        raise UsageError(str(error)) from None


def nodes_for_change(options: argparse.Namespace, *, is_dry_run: bool = False) -> Nodes:
    """Return the client of a command that changes the document. It avoids nodes that are sick or partitioned."""
    nodes = nodes_of(options, writes=not is_dry_run)
    if len(nodes.urls) == 1:
        return nodes
    choosing = ChoosingNodes(nodes.urls, nodes.token, nodes.timeout_s, nodes.ca_file)
    arguments = {"--token-file": options.token_file, "--ca-file": options.ca_file, "--message": options.message}
    choosing.repeated_options = [f"{option}={argument}" for option, argument in arguments.items() if argument]
    return choosing


def has_https(urls: Iterable[str]) -> bool:
    return any(url.lower().startswith("https:") for url in urls)


def token_in(text: str, *, writes: bool) -> str | None:
    """Return the first token in a token file that grants the required access, or None.

    A line is `write TOKEN`, `read TOKEN`, or a bare TOKEN, which counts as both. Digests are skipped.
    """
    from onevalue.common.tokens import is_digest  # noqa: PLC0415  # only for --token-file

    for line in text.splitlines():
        words = line.split()
        if not words or words[0].startswith("#") or any(map(is_digest, words[:2])):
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
        raise UsageError(f"--ca-file {path} does not contain a valid PEM certificate") from None
    except OSError as error:
        raise UsageError(f"--ca-file {path} cannot be read: {error.strerror}") from None


def read_token_file(path: Path) -> str:
    """Read a token file. As on a node, it must be readable only by its owner."""
    from onevalue.common.secret_files import named, read_secrets  # noqa: PLC0415  # only for --token-file
    from onevalue.common.tokens import TOKEN_FILE_SIZE_MAX  # noqa: PLC0415

    with named(f"--token-file {path}"):
        try:
            return read_secrets(path, "tokens", TOKEN_FILE_SIZE_MAX)
        except FileNotFoundError:  # probably --token, or a token instead of a file name
            what = f"--token-file {path}: no such file"
            raise UsageError(f"{what}. To pass the token itself, set ONEVALUE_TOKEN") from None
