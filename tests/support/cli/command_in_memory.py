"""Run the `onevalue` command in this process, against an in-memory node or scripted responses."""

import io
import json
import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cached_property
from unittest.mock import patch

from twisted.internet.defer import Deferred, succeed
from twisted.trial.unittest import SynchronousTestCase

from onevalue.cli import main as cli
from onevalue.client.blocking import http as wire
from onevalue.client.blocking import plan_runner
from onevalue.client.blocking.connecting import ADDRESSES
from onevalue.client.plans import Lost, NotSent, Outcome, Request
from onevalue.client.responses import Response
from onevalue.common.membership.members import QueryResult
from onevalue.common.protocol.fitness import FITNESS_HEADER, parse_fitness
from onevalue.common.types import Generation
from onevalue.features.rollouts.stream_updates import StreamUpdate, encode_update
from onevalue.store.state import State
from tests.support.environment.isolation import use_virtual_time
from tests.support.fakes import make_member
from tests.support.web.node import WebNode, unchunked
from tests.support.web.whole_writes import BLIND

URL = "http://127.0.0.1:8080"

RESPONSE_TIME_MAX_S = 30.0
"""Seconds of the node's clock within which it must respond."""


def update_of(names, stage_size=0):
    """Return the field `programs` of POST /v1/rollout/hosts, for nodes without programs."""
    stream_update = StreamUpdate(run="1", revision=0, responded_age_s=0.0, stage_size=stage_size)
    return [{"from": name, "payload": encode_update(stream_update).decode()} for name in names]


def json_response(status: int, obj: object) -> Response:
    return Response(status, None, json.dumps(obj).encode())


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


class TypedInput(io.TextIOWrapper):
    def isatty(self) -> bool:
        return True


class CommandTestCase(SynchronousTestCase):
    """Sends the command's requests to `self.node`, or responds from `self.script`, keyed by method and path."""

    is_in_script = False  # otherwise, a command at a terminal was typed

    @cached_property
    def node(self) -> WebNode:
        """Built on first use, because most tests assign their own."""
        return WebNode(state=State(Generation(4), 42, "n2", 1_700_000_000.0))

    def setUp(self) -> None:
        use_virtual_time(self)
        vars(self).pop("node", None)  # some tests call this again
        self.asked: list[tuple[str, Request, float]] = []
        self.ca_files: list[str | None] = []
        self.script: dict[str, list[Outcome]] = {}
        self.environ = {"PATH": os.environ["PATH"]}

    def exchange(self, url: str, request: Request, timeout_s: float, ca_file: str | None) -> Outcome:
        self.ca_files.append(ca_file)
        self.asked.append((url, request, timeout_s))
        scripted = self.script.get(f"{request.method} {request.path.partition('?')[0]}")
        if scripted:
            return scripted.pop(0)
        headers = {"User-Agent": "onevalue", **BLIND, **request.headers}
        wire_ = self.node.start_request(request.method, request.path, request.body or b"", headers)
        until = self.node.clock.seconds() + RESPONSE_TIME_MAX_S
        while not (responses := wire_.take_responses()) and self.node.clock.seconds() < until:
            self.node.clock.advance(0.1)
        [response] = responses
        fitness = parse_fitness(response.headers.get(FITNESS_HEADER.lower()))
        return Response(response.status, response.headers.get("etag"), response.body, fitness)

    def add_responding_members(self, **hosts: Mapping[str, object]) -> None:
        """Add these hosts as members that respond to health queries. By default they are in sync."""
        membership, clock = self.node.membership, self.node.clock
        membership.set_members(*(make_member(name, http="http:8080") for name in ("n1", *hosts)))
        membership.contact_s = 0.1

        def query(_: object) -> Deferred[QueryResult]:
            tag = self.node.store.current.tag
            responses = [
                (name, json.dumps({"tag": tag, "applied": None, **message}).encode()) for name, message in hosts.items()
            ]
            return succeed(QueryResult((), responses, [clock.seconds()] * len(responses)))

        self.patch(membership, "query", query)

    def at_terminal(self, *arguments: str, types: str = "") -> tuple[int, str, str]:
        """Run the command at a terminal, where the user types these lines. Return the same as `run_`."""
        return self.run_(*arguments, stdin=types.encode(), out=Terminal())

    @contextmanager
    def streaming(
        self, url: str, request: Request, timeout_s: float, *_: object
    ) -> Iterator[Response | Iterator[bytes]]:
        """Replace `http.streaming`. The node's clock advances while the client reads."""
        self.asked.append((url, request, timeout_s))
        if scripted := self.script.get(f"{request.method} {request.path}"):
            outcome = scripted.pop(0)
            if isinstance(outcome, Lost | NotSent):
                raise OSError(outcome.reason)
            yield iter([outcome.body]) if outcome.status == 200 else outcome
            return
        wire_ = self.node.start_request(request.method, request.path, headers=dict(request.headers))
        head, body = wire_.take_bytes().split(b"\r\n\r\n", 1)
        assert head.startswith(b"HTTP/1.1 200 "), head

        def chunks() -> Iterator[bytes]:
            yield unchunked(body)
            while True:
                self.node.clock.advance(0.1)
                yield unchunked(wire_.take_bytes())

        try:
            yield chunks()
        finally:
            wire_.lose()

    def run_(
        self, *arguments: str, stdin: bytes = b"", out: io.StringIO | None = None, err: io.StringIO | None = None
    ) -> tuple[int, str, str]:
        """Run the command. Return exit status, standard output and standard error."""
        out, err = out or io.StringIO(), err or io.StringIO()
        given = (TypedInput if isinstance(out, Terminal) else io.TextIOWrapper)(io.BytesIO(stdin))
        with (
            patch.object(sys, "stdout", out),
            patch.object(sys, "stderr", err),
            patch.object(sys, "stdin", given),
            patch.object(os, "getpgrp", lambda: os.getppid() if self.is_in_script else os.getpid()),
            patch.object(wire, "exchange", self.exchange),
            patch.object(plan_runner, "start_thread", lambda _: False),  # nodes in memory are not thread-safe
            patch.object(ADDRESSES, "host_count", lambda _: 1),  # `exchange` looks no name up
            patch.object(wire, "streaming", self.streaming),
            patch.dict(os.environ, self.environ, clear=True),
        ):
            try:
                status = cli.main(arguments)
            except SystemExit as usage:
                status = int(usage.code or 0)
        return status, out.getvalue(), err.getvalue()

    def usage(self, *arguments: str, stdin: bytes = b"") -> str:
        """Return the usage error for these arguments, which must not cause a request."""
        status, out, err = self.run_(*arguments, stdin=stdin)
        assert (status, out, self.asked) == (2, "", [])
        return err
