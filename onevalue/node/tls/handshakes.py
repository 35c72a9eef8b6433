"""Shake hands with a server's TLS context in memory, to learn what a client would meet."""

import ssl
from contextlib import suppress

from OpenSSL import SSL

ROUND_TRIPS_MAX = 4  # of a handshake
RECORD_SIZE_MAX = 1 << 16


def why_no_client_connects(server: SSL.Context) -> str | None:
    """OpenSSL judges the strength and the size of a chain only during a handshake."""
    trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trusting.check_hostname = False
    trusting.verify_mode = ssl.CERT_NONE
    return why_handshake_fails(server, trusting)


def why_handshake_fails(server_context: SSL.Context, client_context: ssl.SSLContext) -> str | None:
    """Return None if it succeeds. The server's context cannot be changed afterwards."""
    to_client = ssl.MemoryBIO()
    to_server = ssl.MemoryBIO()
    client = client_context.wrap_bio(to_client, to_server)
    server = SSL.Connection(server_context, None)
    server.set_accept_state()
    try:
        for _ in range(ROUND_TRIPS_MAX):
            with suppress(ssl.SSLWantReadError):
                client.do_handshake()
                return None
            server.bio_write(to_server.read())
            with suppress(SSL.WantReadError):
                server.do_handshake()
            with suppress(SSL.WantReadError):
                while True:
                    to_client.write(server.bio_read(RECORD_SIZE_MAX))
    except ssl.SSLCertVerificationError as error:
        return error.verify_message
    except ssl.SSLError as error:
        return f"the handshake fails: {str(error.reason).replace('_', ' ').lower()}"
    except SSL.Error as error:
        return f"the handshake fails: {reason_of(error)}"
    return "the handshake does not end"


def reason_of(error: SSL.Error) -> str:
    return ", ".join(reason for _, _, reason in error.args[0])
