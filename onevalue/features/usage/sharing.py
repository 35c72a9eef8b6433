"""Pull changed records from the other nodes.

A request also says which revision its sender has. So a node announces new facts by pulling, and the other pulls back.
While all tables are empty, nodes exchange nothing.

Each node responds from its own table, because querying all nodes for each note would wait for a frozen node.
"""

import json
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from math import inf
from typing import Final

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from onevalue.common.errors import RemoteProtocolError
from onevalue.common.monitoring.log_text import shown
from onevalue.common.monitoring.logs import LimitedLog
from onevalue.common.scheduling.deferreds import InFlight, error_text
from onevalue.features.usage.messages import (
    parse_age,
    parse_oldest_streams,
    parse_record,
    serialize_oldest_streams,
    serialize_record,
)
from onevalue.features.usage.table import Table
from onevalue.programs.streams.records import Application
from onevalue.replication.feature_calls import RESPONSE_SIZE_MAX, MemberCalls
from onevalue.replication.sync_messages import load_json

PATH: Final = "/peer/usage"

PULL_INTERVAL_S: Final = 30.0
RETRY_S: Final = 3.0
CALL_TIME_MAX_S: Final = 5.0

BATCH_SIZE_MAX: Final = 256 * 1024
"""By `Record.size`. A batch ends with the record that exceeds this, and takes a few milliseconds."""


@dataclass(slots=True)
class _Peer:
    """How far this node has pulled another one.

    Attributes:
        announced: our `Table.own_revision` in the last request that succeeded.
        is_wanted: whether its last request showed a revision that this node lacks.
        is_current: whether the last pull succeeded.
    """

    run: str = ""
    revision: int = 0
    announced: int = 0
    pull_s: float = -inf
    is_wanted: bool = False
    is_pulling: bool = False
    is_current: bool = False
    oldest_streams: Mapping[Application, int] = field(default_factory=dict)


class Sharing:
    """Call `tick` each second.

    Args:
        run: an id of this run of the node. Revisions start again with each.
        oldest_streams: returns this node's `Readers.oldest_streams`. Each batch has all of them.
    """

    _log = Logger(namespace="onevalue.features.usage")

    def __init__(
        self,
        reactor: IReactorTime,
        seconds: Callable[[], int],
        name: str,
        run: str,
        table: Table,
        calls: MemberCalls,
        oldest_streams: Callable[[], Mapping[Application, int]],
    ) -> None:
        self._reactor = reactor
        self._seconds = seconds
        self._name = name
        self._run = run
        self._table = table
        self._calls = calls
        self._oldest_streams = oldest_streams
        self._peers: dict[str, _Peer] = {}
        self._in_flight = InFlight()
        self._is_stopped = False
        self._failures = LimitedLog(self._log, reactor.seconds)

    def has_records_of(self, name: str) -> bool:
        return name in self._peers and self._peers[name].is_current

    def oldest_streams(self) -> Iterator[tuple[Application, int]]:
        """Yield those of this node and of each other."""
        yield from self._oldest_streams().items()
        for peer in self._peers.values():
            yield from peer.oldest_streams.items()

    def tick(self, peers: list[str]) -> None:
        self._peers = {name: self._peers.get(name) or _Peer() for name in peers}
        for name, peer in self._peers.items():
            if self._is_due(peer):
                self._in_flight.add(Deferred.fromCoroutine(self._pull(name, peer)))

    def stop(self) -> None:
        self._is_stopped = True
        self._in_flight.cancel()

    def _is_due(self, peer: _Peer) -> bool:
        if peer.is_pulling or not (self._table.records or peer.is_wanted):
            return False
        is_urgent = peer.is_wanted or peer.announced < self._table.own_revision
        return self._reactor.seconds() >= peer.pull_s or (is_urgent and peer.is_current)

    async def _pull(self, name: str, peer: _Peer) -> None:
        own_revision = self._table.own_revision
        was_wanted = peer.is_wanted
        peer.is_pulling = True
        peer.is_wanted = False
        try:
            while await self._pull_batch(name, peer):
                pass
        except Exception as error:  # noqa: BLE001  # whatever failed, a later tick retries
            peer.is_current = False
            peer.is_wanted |= was_wanted
            peer.pull_s = self._reactor.seconds() + RETRY_S
            if not self._is_stopped:
                self._failures.info(
                    "cannot pull the checks from {member}: {why}", member=shown(name), why=error_text(error)
                )
        else:
            peer.is_current = True
            peer.announced = own_revision
            peer.pull_s = self._reactor.seconds() + PULL_INTERVAL_S
        finally:
            peer.is_pulling = False

    async def _pull_batch(self, name: str, peer: _Peer) -> bool:
        """Return whether more batches follow."""
        request = {"member": self._name, "has": [self._run, self._table.revision], "since": [peer.run, peer.revision]}
        body = await self._calls.call(name, json.dumps(request).encode()).addTimeout(CALL_TIME_MAX_S, self._reactor)
        now_s = self._seconds()
        match load_json(body, "a batch of records", RESPONSE_SIZE_MAX):
            case {
                "until": [str(run), int(revision)],
                "records": list(records),
                "recorded_s": recorded_s,
                "more": more,
                "oldest_streams": list(streams),
            }:
                for fields in records:
                    self._table.add_copy(*parse_record(fields, now_s), now_s)
                if not more:
                    self._table.extend_back_to(now_s - parse_age(recorded_s))
                    peer.oldest_streams = parse_oldest_streams(streams, now_s)
                peer.run = run
                peer.revision = revision
                return bool(more and records)
        raise RemoteProtocolError("a batch of records lacks a field")

    async def serve(self, body: bytes) -> bytes:
        match load_json(body, "a request for records"):
            case {"member": str(member), "has": [str(run), int(revision)], "since": [str(our_run), int(since)]}:
                peer = self._peers.get(member)
                if peer is not None and revision and (peer.run != run or peer.revision < revision):
                    peer.is_wanted = True
                return json.dumps(self._batch(since if our_run == self._run else 0), ensure_ascii=False).encode()
        raise RemoteProtocolError("a request for records lacks a field")

    def _batch(self, since: int) -> dict[str, object]:
        table = self._table
        now_s = self._seconds()
        until = table.revision
        records = []
        size = 0
        for application, revision in table.changed_since(since):
            record = table.records[application]
            records.append(serialize_record(application, record, now_s))
            size += record.size
            if size > BATCH_SIZE_MAX:
                until = revision
                break
        return {
            "until": [self._run, until],
            "records": records,
            "recorded_s": table.recorded_s(now_s),
            "oldest_streams": serialize_oldest_streams(self._oldest_streams(), now_s),
            "more": until < table.revision,
        }
