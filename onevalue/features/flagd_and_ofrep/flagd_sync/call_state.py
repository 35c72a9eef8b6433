"""The state of one call of flagd's sync protocol."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Final

from onevalue.features.flagd_and_ofrep.flagd_sync.caller_identity import split_provider_id
from onevalue.features.flagd_and_ofrep.flagd_sync.grpc_messages import parse_request
from onevalue.features.flagd_and_ofrep.flagd_sync.pacing import Pacer
from onevalue.features.flagd_and_ofrep.flagd_sync.program_listing import Listing
from onevalue.programs.streams.records import Version

NOTHING: Final = memoryview(b"")


@dataclass(slots=True, eq=False)
class Call:
    """One gRPC call.

    Attributes:
        request: the request so far; None once it is complete and authorized.
        document: the response message that was begun last, of which `unsent` is the rest.
        version: the newest version whose export is `document`.
        pinged: the version that the call's only unacknowledged PING confirms.
        is_probed: whether that PING is a probe, which follows no new document.
        listing: None until a `SyncFlags` call gets its first document.
        pacer: None if the client needs no pacing.
        is_held: whether the pacer holds back a newer document.
        unmatched: the items of the selector that match no flag.
        hostname: the host in the provider's id.
        is_relayed: whether it comes through an HTTP/2 proxy.
        renewable_s: the time from which a reset may be a renewal.
    """

    stream_id: int
    name: str
    method: str
    selector: str
    authorization: Sequence[bytes] = field(repr=False)
    deadline_s: float
    request: bytes | None = b""
    document: bytes = b""
    unsent: memoryview = NOTHING
    version: Version | None = None
    pinged: Version | None = None
    needs_ping: bool = False
    is_probed: bool = False
    listing: Listing | None = None
    pacer: Pacer | None = None
    is_held: bool = False
    unmatched: tuple[str, ...] = ()
    hostname: str = ""
    is_relayed: bool = False
    renewable_s: float = inf

    def read_request(self) -> None:
        """Take the program's name and selector from the request. Raise RemoteProtocolError if it is malformed."""
        provider_id, selector = parse_request(self.request or b"")
        self.selector = self.selector or selector
        if provider_id:
            self.name, self.hostname = split_provider_id(provider_id)

    @property
    def next_deadline_s(self) -> float:
        if self.pacer is None or self.unsent:
            return self.deadline_s
        return min(self.deadline_s, self.pacer.next_s if self.is_held else self.pacer.repeat_s)
