"""Send an answer without waiting for the reactor's next turn."""

from typing import Any

from twisted.internet.tcp import Server


def send_now(transport: Any, data: bytes) -> None:
    """Hand the data to the system now, which saves a turn of the reactor. The transport sends what is left."""
    sent = 0
    if isinstance(transport, Server) and _has_sent_all(transport):
        try:
            sent = transport.getHandle().send(data)
        except OSError:
            sent = 0  # the system's buffer is full, or the connection is gone, which the transport will notice
    if sent < len(data):
        transport.write(data[sent:])


def _has_sent_all(transport: Any) -> bool:
    """Return whether an open connection has nothing left to send, so that a direct send overtakes nothing."""
    unsent = transport.dataBuffer or transport._tempDataBuffer  # noqa: SLF001  # there is no public way to ask
    return bool(transport.connected and not transport.disconnecting and not unsent)
