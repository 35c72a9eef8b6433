"""Whether the clients that accept a node's certificate would accept its renewal.

OpenSSL decides that, in a handshake in memory with the settings of our own client. Which CAs the clients trust is
unknown, so the renewal must pass under every trust store that the old certificate passes.
"""

import ssl
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from OpenSSL import SSL

from onevalue.client.blocking.trust import new_context
from onevalue.common.security.certificate_chains import Chain, certification_path, up_to_root
from onevalue.node.tls.handshakes import why_handshake_fails
from onevalue.node.tls.served_certificates import KeyPair


def why_clients_may_reject(old: KeyPair, new: KeyPair, authorities: Chain) -> str | None:
    """Return None if they accept its chain. Names are not checked. This may block, to load the platform's CAs.

    Args:
        authorities: those of `--ca-file`, unless that is only the node's own chain.
    """
    candidates = _trust_stores(old.chain, authorities)
    stores = [store for store in candidates if why_handshake_fails(old.spare_context, store) is None]
    if not stores:
        old_path = certification_path(old.chain)
        if len(old_path) <= 1:
            return "its CA may be new to clients: the old one is self-signed, or its CA is not in --ca-file"
        if certification_path(new.chain)[1:] != old_path[1:]:  # clients may trust a CA above the old file's
            return "its CA or its chain may be new to clients"
        stores = [_trusting(old_path[-1:])]
    for store in stores:
        if (rejection := why_handshake_fails(new.spare_context, store)) is not None:
            return f"clients that accept the old one would reject it: {rejection}"
    return None


def why_rejected(server: SSL.Context, authorities: Chain | None) -> str | None:
    """Return None if a client that trusts these CAs, or else the platform's, accepts the server's chain."""
    return why_handshake_fails(server, _trusting(authorities))


def path_that_clients_check(path: Chain, authorities: Chain) -> Chain:
    """Cut a certification path at the first root of the platform. A public CA's bundle may go on to an expired root.

    Args:
        authorities: those of `--ca-file`. If the path ends with one of them, some clients may need all of it.
    """
    if len(path) <= 1 or path[-1] in authorities:
        return path
    try:
        issuers = {certificate.issuer.public_bytes() for certificate in path}
    except ValueError:  # a name that only OpenSSL parses
        return path
    roots = []
    for der in _platform_roots(ssl.get_default_verify_paths()):
        if any(issuer in der for issuer in issuers):  # some of the others are malformed
            with suppress(ValueError, x509.InvalidVersion):
                roots.append(x509.load_der_x509_certificate(der))
    return up_to_root(path, roots)


@lru_cache(1)
def _platform_roots(_cache_key: object) -> list[bytes]:
    """Return them in DER. They are loaded once, because that blocks for up to 60 ms."""
    return ssl.create_default_context().get_ca_certs(binary_form=True)


def _trust_stores(old: Chain, authorities: Chain) -> Iterator[ssl.SSLContext]:
    """Each CA of the file is a store of its own, because a client may have only the root, or only an intermediate."""
    yield _trusting(None)
    issuers = {certificate.issuer for certificate in old}
    for authority in authorities:
        if authority.subject in issuers:
            yield _trusting([authority])


def _trusting(authorities: Chain | None) -> ssl.SSLContext:
    """None stands for the platform's CAs."""
    pem = None
    if authorities is not None:
        pem = "".join(authority.public_bytes(Encoding.PEM).decode() for authority in authorities)
    context = new_context(pem)
    context.check_hostname = False
    return context
