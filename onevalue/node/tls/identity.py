"""Sort an operator's PEM files into the key, the chain and the CA that nodes need, and check that they work.

Issuers split and order these parts in many ways. The key identifies the certificate, and signatures give the rest.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from OpenSSL import SSL

from onevalue.common.errors import ConfigError
from onevalue.common.security.certificate_chains import Chain, certification_path
from onevalue.common.security.pem_files import certificate_of, decode_certificates, decode_private_key, read_pem
from onevalue.common.security.pem_text import DER_KEY_COMMAND, NO_PEM_CERTIFICATE
from onevalue.common.security.secret_files import named
from onevalue.common.security.self_signed import hosts_missing_from, new_certificate
from onevalue.node.tls.client_acceptance import why_rejected
from onevalue.node.tls.served_certificates import use_pair


@dataclass(frozen=True, slots=True, kw_only=True)
class Identity:
    """What the nodes present to clients, in PEM.

    Attributes:
        ca: the root among the files; None if there is none that verifies the certificate.
        is_trusted_by_system: whether the CAs of this machine suffice for clients.
    """

    key: str = field(repr=False)
    chain: str
    ca: str | None
    is_trusted_by_system: bool

    @classmethod
    def self_signed(cls, hosts: Sequence[str]) -> Self:
        certificate, key = new_certificate(hosts)
        return cls(key=key, chain=certificate, ca=certificate, is_trusted_by_system=False)

    @classmethod
    def read(cls, paths: Sequence[Path], hosts: Sequence[str]) -> Self:
        """Raise ConfigError unless a client would accept these files' certificate for each of the hosts."""
        keys: dict[str, tuple[PrivateKeyTypes, Path]] = {}
        certificates: dict[x509.Certificate, Path] = {}
        for path in paths:
            with named(str(path)):
                file_keys, file_certificates = _parts_of(path)
            keys |= {_as_pkcs8(key): (key, path) for key in file_keys}
            certificates |= dict.fromkeys(file_certificates, path)
        files = ", ".join(map(str, paths))
        if len(keys) != 1:
            raise ConfigError(f"found {len(keys)} private keys in {files}. Give only the key of the nodes' certificate")
        [(key_pem, (key, key_path))] = keys.items()
        leaf = certificate_of(key, list(certificates))
        if leaf is None:
            raise ConfigError(f"no certificate in {files} matches the key in {key_path}. Give the key's certificate")
        chain = certification_path([leaf], list(certificates))
        with named(str(certificates[leaf])):
            if missing := hosts_missing_from(leaf.public_bytes(Encoding.PEM), hosts):
                raise ValueError(f"does not cover {', '.join(missing)}. Use names that it covers, or reissue it")
            server = _server_with(key, chain)
            is_trusted_by_system = why_rejected(server, None) is None
            ca = _verified_root(server, chain[-1], is_trusted_by_system=is_trusted_by_system)
        return cls(key=key_pem, chain=_pem_of(chain), ca=ca, is_trusted_by_system=is_trusted_by_system)


def _parts_of(path: Path) -> tuple[list[PrivateKeyTypes], Chain]:
    """Return the private keys and the certificates in a file."""
    pem = read_pem(path)
    key_count = pem.count("PRIVATE KEY-----") // 2
    if key_count > 1:
        raise ValueError(f"has {key_count} private keys. Give only the key of the nodes' certificate")
    if "PRIVATE KEY-----" in pem:
        certificates = decode_certificates(pem) if "CERTIFICATE-----" in pem else ()
        return [decode_private_key(pem)], certificates
    if "CERTIFICATE-----" in pem:
        return [], decode_certificates(pem)
    raise ValueError(f"{NO_PEM_CERTIFICATE}. Convert a key in DER with `{DER_KEY_COMMAND}`")


def _as_pkcs8(key: PrivateKeyTypes) -> str:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()


def _server_with(key: PrivateKeyTypes, chain: Chain) -> SSL.Context:
    server = SSL.Context(SSL.TLS_SERVER_METHOD)
    try:
        use_pair(server, key, chain)
    except SSL.Error as error:
        raise ValueError(f"is refused by OpenSSL: {error}. Reissue it") from None
    return server


def _verified_root(server: SSL.Context, last: x509.Certificate, *, is_trusted_by_system: bool) -> str | None:
    """Return the chain's root, if it has one. An intermediate is no substitute, since a renewal may have another."""
    rejection = why_rejected(server, [last])
    if rejection is None and last.issuer == last.subject:
        return _pem_of([last])
    if is_trusted_by_system:  # clients stop at the first root that they trust, so what follows may even have expired
        return None
    if rejection is not None:
        raise ValueError(f"would be rejected by clients: {rejection}. Reissue it")
    raise ValueError(f"needs a CA that this machine does not know. Add the file of {last.issuer.rfc4514_string()}")


def _pem_of(chain: Chain) -> str:
    return "".join(certificate.public_bytes(Encoding.PEM).decode() for certificate in chain)
