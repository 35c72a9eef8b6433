"""A DNS server on a host of a `Network`, which can be slow or silent."""

import socket
import threading
from contextlib import suppress
from pathlib import Path

from twisted.names import dns

from tests.lab.network import Host

LOOKUP_TIME_MAX_S = 15


class DnsServer:
    """Resolves every name to its own host, except those in `addresses`.

    Attributes:
        delay_s: how long a response takes; None for no response.
        prefix: a command that runs a program with this server, in a mount namespace of its own.
    """

    def __init__(self, host: Host, directory: Path) -> None:
        self.addresses: dict[str, str] = {}
        self.delay_s: float | None = 0
        file = directory / "resolv.conf"
        file.write_text(f"nameserver {host.address}\noptions timeout:{LOOKUP_TIME_MAX_S}\n", "ascii")
        self.prefix = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', str(file)]
        self._address = host.address
        self._is_closed = False
        with host.inside():
            self._socket = socket.socket(type=socket.SOCK_DGRAM)
        self._socket.bind((host.address, dns.PORT))
        self._socket.settimeout(1)
        threading.Thread(target=self._serve, daemon=True).start()

    def close(self) -> None:
        self._is_closed = True

    def _serve(self) -> None:
        with self._socket:
            while not self._is_closed:
                with suppress(TimeoutError):
                    query, client = self._socket.recvfrom(4096)
                    if (delay_s := self.delay_s) is not None:
                        threading.Timer(delay_s, self._respond, [query, client]).start()

    def _respond(self, data: bytes, client: tuple[str, int]) -> None:
        request = dns.Message()
        request.fromStr(data)
        response = dns.Message(request.id, answer=1, recAv=1, auth=1)
        response.queries = request.queries
        for query in request.queries:
            if query.type == dns.A:
                address = self.addresses.get(query.name.name.decode(), self._address)
                response.answers.append(dns.RRHeader(query.name.name, payload=dns.Record_A(address)))
        with suppress(OSError):  # closed meanwhile
            self._socket.sendto(response.toStr(), client)
