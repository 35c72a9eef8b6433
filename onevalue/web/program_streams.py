"""List a /v1/watch stream as a program, and find out how it ends."""

import secrets
from collections.abc import Callable
from typing import Final
from urllib.parse import unquote

from twisted.internet.error import ConnectionAborted
from twisted.python.failure import Failure

from onevalue.common.host_counts import remote_host
from onevalue.common.silent_hosts import disable_user_timeout, silence_s
from onevalue.common.stream_ids import addressed_id
from onevalue.programs.registry import Programs
from onevalue.programs.streams import Ending, Traits
from onevalue.store.state import ORIGIN_LENGTH_MAX
from onevalue.web.event_stream import BEHIND_TIME_MAX_S, EventStream, named_event
from onevalue.web.server.request import LimitedRequest

PROGRAM_HEADER: Final = b"OneValue-Program"

PROBE: Final = named_event("probe", b"{}")
"""Asks for another receipt. A client of release 0.4 sends one after an event of any kind."""


class ProgramStream:
    """The stream of a client that sends receipts.

    Attributes:
        id: the key in `Programs`, which the client sends with each receipt.
    """

    def __init__(self, programs: Programs, host: str, request: LimitedRequest) -> None:
        self.id = addressed_id(secrets.token_hex(8), host)
        self._programs = programs
        self._request = request
        self._channel = request.channel  # the request forgets it when the connection is lost

    def begin(self, stream: EventStream) -> None:
        """List the program until the request ends."""
        request = self._request
        self._programs.connect(
            self.id,
            _header(request, PROGRAM_HEADER),
            remote_host(request.getClientAddress()) or "",
            process=_header(request, b"OneValue-Process"),
            traits=Traits(stage_host=_stage_host(request)),
            probe=lambda: stream.beat(PROBE),
        )
        disable_user_timeout(request.transport)
        self._channel.extension_s = self._extension_s
        request.notifyFinish().addBoth(self._ended)

    def checking(self, beat: Callable[[], None]) -> Callable[[], None]:
        """Return a function that sends a heartbeat, or else closes the stream if its host has ignored the last ones."""

        def check_and_beat() -> None:
            if silent_for_s := silence_s(self._channel.transport):
                self._programs.disconnect(self.id, Ending.SILENT, silent_for_s)
                self._channel.abort()
            else:
                beat()

        return check_and_beat

    def _extension_s(self) -> float:
        if self._programs.keeps_stalled(self.id):
            return BEHIND_TIME_MAX_S
        self._programs.disconnect(self.id, Ending.DROPPED)
        return 0.0

    def _ended(self, why: Failure | None) -> None:
        self._channel.extension_s = None
        is_by_node = why is None or why.check(ConnectionAborted) is not None
        # The node aborts a connection that its client has half-closed.
        is_by_program = self._channel.is_half_closed or not is_by_node
        self._programs.disconnect(self.id, Ending.CLOSED if is_by_program else Ending.ENDED)


def _stage_host(request: LimitedRequest) -> str | None:
    """Return whose rollout stage the program reads: None for this host's, and "" if that is unknown."""
    if host := _header(request, b"OneValue-Host"):
        return host[:ORIGIN_LENGTH_MAX]
    # A client keeps the stage of its first node. One of release 0.4 does not say which that was.
    is_reconnected = request.getHeader(b"OneValue-Held") is not None
    return "" if is_reconnected and request.getHeader(b"OneValue-Process") is None else None


def _header(request: LimitedRequest, name: bytes) -> str:
    return unquote(request.getHeader(name) or b"")
