"""Sort an operator's PEM files into the key, the chain and the CA that nodes need, and check that they work.

Issuers split and order these parts in many ways. The key identifies the certificate, and signatures give the rest.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key
from OpenSSL import SSL

from onevalue.common.errors import ConfigError
from onevalue.common.security.certificate_chains import Chain, certification_path
from onevalue.common.security.secret_files import named
from onevalue.common.security.self_signed import hosts_missing_from, new_certificate
from onevalue.common.text.decoding import certificates_in, text_of
from onevalue.node.tls.client_acceptance import why_rejected
from onevalue.node.tls.served_certificates import PEM_SIZE_MAX

_PRIVATE_KEY = re.compile(r"-----BEGIN ((?:\w+ )?PRIVATE KEY)-----.*?-----END \1-----", re.DOTALL)


@dataclass(frozen=True, slots=True, kw_only=True)
class Identity:
    """What the nodes present to clients, in PEM.

    Attributes:
        ca: what clients must trust; None if the platform's CAs suffice.
    """

    key: str = field(repr=False)
    chain: str
    ca: str | None

    @classmethod
    def self_signed(cls, hosts: Sequence[str]) -> Self:
        certificate, key = new_certificate(hosts)
        return cls(key=key, chain=certificate, ca=certificate)

    @classmethod
    def read(cls, paths: Sequence[Path], hosts: Sequence[str]) -> Self:
        """Raise ConfigError unless a client would accept these files' certificate for each of the hosts."""
        keys: dict[str, Path] = {}
        certificates: dict[x509.Certificate, Path] = {}
        for path in paths:
            with named(str(path)):
                file_keys, file_certificates = _parts_of(path)
            keys |= dict.fromkeys(file_keys, path)
            certificates |= dict.fromkeys(file_certificates, path)
        files = ", ".join(map(str, paths))
        if len(keys) != 1:
            raise ConfigError(f"found {len(keys)} private keys in {files}. Give only the key of the nodes' certificate")
        [(key_pem, key_path)] = keys.items()
        key = load_pem_private_key(key_pem.encode(), None)
        matching = [certificate for certificate in certificates if _has_key(certificate, key)]
        if not matching:
            raise ConfigError(f"no certificate in {files} matches the key in {key_path}. Give the key's certificate")
        leaf = max(matching, key=lambda certificate: certificate.not_valid_after_utc)
        chain = certification_path([leaf], list(certificates))
        with named(str(certificates[leaf])):
            if missing := hosts_missing_from(leaf.public_bytes(Encoding.PEM), hosts):
                raise ValueError(f"does not cover {', '.join(missing)}. Use names that it covers, or reissue it")
            ca = _verified_ca(key, chain)
        return cls(key=key_pem, chain=_pem_of(chain), ca=ca)


def _parts_of(path: Path) -> tuple[list[str], Chain]:
    """Return the private keys and the certificates in a file."""
    with path.open("rb") as file:
        data = file.read(PEM_SIZE_MAX + 1)
    if len(data) > PEM_SIZE_MAX:
        raise ValueError(f"is larger than {PEM_SIZE_MAX} bytes. It should hold only certificates and a key")
    certificates: Chain = ()
    try:
        keys = [_as_pkcs8(found[0]) for found in _PRIVATE_KEY.finditer(text_of(data, "replace"))]
        if pem := certificates_in(data):
            certificates = x509.load_pem_x509_certificates(pem.encode())
    except TypeError:
        raise ValueError("has a passphrase, which a service cannot enter. Remove it with `openssl pkey`") from None
    except (ValueError, UnsupportedAlgorithm, x509.InvalidVersion):
        raise ValueError("is damaged, or is not PEM. Convert a .pfx or .p12 with `openssl pkcs12 -nodes`") from None
    if not keys and not certificates:
        raise ValueError("contains no certificate or private key in PEM")
    return keys, certificates


def _as_pkcs8(pem: str) -> str:
    key = load_pem_private_key(pem.encode(), None)
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()


def _has_key(certificate: x509.Certificate, key: PrivateKeyTypes) -> bool:
    try:
        return certificate.public_key() == key.public_key()
    except (ValueError, UnsupportedAlgorithm):  # an unrelated CA of a bundle
        return False


def _verified_ca(key: PrivateKeyTypes, chain: Chain) -> str | None:
    """Return the chain's root, if it has one. An intermediate is no substitute, since a renewal may have another."""
    server = SSL.Context(SSL.TLS_SERVER_METHOD)
    try:
        server.use_certificate(chain[0])
        server.use_privatekey(key)  # type: ignore[arg-type]  # raises TypeError for a key that cannot sign
        for issuer in chain[1:]:
            server.add_extra_chain_cert(issuer)
    except (SSL.Error, TypeError) as error:
        raise ValueError(f"is refused by OpenSSL: {error}. Reissue it") from None
    last = chain[-1]
    if rejection := why_rejected(server, [last]):
        raise ValueError(f"would be rejected by clients: {rejection}. Reissue it")
    if last.issuer == last.subject:
        return _pem_of([last])
    if why_rejected(server, None):
        raise ValueError(f"needs a CA that this machine does not know. Add the file of {last.issuer.rfc4514_string()}")
    return None


def _pem_of(chain: Chain) -> str:
    return "".join(certificate.public_bytes(Encoding.PEM).decode() for certificate in chain)
