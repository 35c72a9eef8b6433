"""Detect a Serf agent whose gossip other hosts can use without a key. Any of them could send a value event."""

import socket
from collections.abc import Iterator, Sequence
from typing import Any, Final

from onevalue.common.errors import AgentError, RemoteProtocolError
from onevalue.common.net.addresses import is_loopback
from onevalue.common.types import Address, host_port
from onevalue.gossip.agent import rpc
from onevalue.gossip.agent.views import AgentStats
from onevalue.gossip.swim.members import is_addr, to_address
from onevalue.gossip.wire.msgpack_dialect import Splitter

RESPONSE_TIME_MAX_S: Final = 2.0  # how long a starting node waits for each response of its agent
_READ_SIZE: Final = 1 << 16


def why_open(stats: AgentStats, members: Sequence[rpc.RpcMember]) -> str | None:
    """Return why a secured node must not use this agent, with the remedy; None if it may."""
    if stats.encrypted is not False:
        return None
    for member in members:
        if member.name == stats.name and is_addr(member.addr):
            host, port = to_address(member.addr, member.port)
            if not is_loopback(host):
                return (
                    f"the Serf agent's gossip on {host_port(host, port)} is not encrypted, so any host that reaches it"
                    " could write. Start all agents with -encrypt. To let anyone write, add --insecure"
                    " (ONEVALUE_INSECURE=yes)"
                )
    return None


def query_why_open(agent: Address, auth_key: str | None) -> str | None:
    """Like `why_open`, for a node that has not started yet. This blocks.

    Return None if the agent is unavailable. A node starts without its agent, and checks it when they connect.
    """
    try:
        with socket.create_connection(agent, RESPONSE_TIME_MAX_S) as connection:
            client = _BlockingClient(connection)
            client.request("handshake", rpc.Handshake())
            if auth_key is not None:
                client.request("auth", rpc.Auth(auth_key))
            stats = AgentStats(client.request("stats").sections)
            return None if stats.encrypted else why_open(stats, client.request("members").members)
    except OSError, UnicodeError, AgentError, RemoteProtocolError:
        return None


class _BlockingClient:
    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._objects = self._read_objects()

    def request(self, command: str, body: object | None = None) -> Any:
        self._connection.sendall(rpc.encode_request(command, 0, body))
        if error := rpc.decode(rpc.ResponseHeader, next(self._objects)).error:
            raise AgentError(error)
        if command not in rpc.REPLIES:
            return None
        return rpc.decode(rpc.REPLIES[command], next(self._objects), rpc.RESPONSE_ENTRIES_MAX)

    def _read_objects(self) -> Iterator[bytes]:
        splitter = Splitter(rpc.RESPONSE_SIZE_MAX)
        while data := self._connection.recv(_READ_SIZE):
            yield from splitter.feed(data)
        raise ConnectionResetError
