"""Generate certificate authorities and certificates for TLS tests, as PEM files."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path
from typing import Any, Self

from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509 import (
    AuthorityKeyIdentifier,
    BasicConstraints,
    Certificate,
    CertificateBuilder,
    DNSName,
    ExtendedKeyUsage,
    IPAddress,
    Name,
    NameAttribute,
    SubjectAlternativeName,
    SubjectKeyIdentifier,
    random_serial_number,
)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID


@dataclass(frozen=True)
class Pair:
    certificate: Path
    key: Path

    def endpoint(self, host: str, port: int) -> str:
        """Return the strports description of a service with this certificate."""
        where = host.replace(":", "\\:")
        return f"ssl:{port}:interface={where}:certKey={self.certificate}:privateKey={self.key}"


class Authority:
    """A certificate authority.

    Args:
        above: the issuer of an intermediate authority, whose certificate is then sent with those that it signs; None
            for a root.

    Attributes:
        file: its own certificate.
        chain: the intermediate certificates between one that it signs and the root; empty for the root.
    """

    def __init__(self, directory: Path, name: str, above: Authority | None = None) -> None:
        self._directory = directory
        self._key = ec.generate_private_key(ec.SECP256R1())
        signer = (None, None) if above is None else (above._certificate, above._key)
        self._certificate: Certificate = _sign(name, self._key, *signer, authority=True)
        self.chain: bytes = b"" if above is None else self._certificate.public_bytes(Encoding.PEM) + above.chain
        self.file = directory / f"{name}.pem"
        self.file.write_bytes(self._certificate.public_bytes(Encoding.PEM))

    @classmethod
    def new(cls, directory: Path, name: str = "authority") -> Self:
        directory.mkdir(exist_ok=True)
        return cls(directory, name)

    def cross_signed_by(self, other: Authority, days: float = 1.0) -> bytes:
        """Return a certificate by which an older root vouches for this one."""
        name = self.file.stem
        signed = _sign(name, self._key, other._certificate, other._key, authority=True, days=days)
        return signed.public_bytes(Encoding.PEM)

    def pair(self, name: str, *addresses: str, days: float = 1.0, **more: Any) -> Pair:
        """Return a certificate for these addresses or host names that expires in `days`, which may be negative."""
        key = ec.generate_private_key(ec.SECP256R1())
        signed = _sign(name, key, self._certificate, self._key, addresses, days=days, **more)
        pair = Pair(self._directory / f"{name}.crt", self._directory / f"{name}.key")
        pair.certificate.write_bytes(signed.public_bytes(Encoding.PEM) + self.chain)
        pair.key.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
        return pair


def old_root(key_size: int = 2048) -> bytes:
    """Return a root such as CA bundles still have: with an RSA key, and the serial number 0."""
    key = rsa.generate_private_key(65537, key_size)
    subject, now = Name([NameAttribute(NameOID.COMMON_NAME, "old root")]), datetime.now(UTC)
    builder = CertificateBuilder(subject, subject, key.public_key(), 0, now, now + timedelta(days=1))
    return builder.sign(key, SHA256()).public_bytes(Encoding.PEM)


def _sign(
    name: str,
    key: ec.EllipticCurvePrivateKey,
    issuer: Certificate | None,
    issuer_key: ec.EllipticCurvePrivateKey | None,
    addresses: tuple[str, ...] = (),
    *,
    days: float = 1.0,
    authority: bool = False,
    age: timedelta = timedelta(days=10),
    only_for_clients: bool = False,
) -> Certificate:
    subject, now = Name([NameAttribute(NameOID.COMMON_NAME, name)]), datetime.now(UTC)
    builder = (
        CertificateBuilder()
        .subject_name(subject)
        .issuer_name(subject if issuer is None else issuer.subject)
        .public_key(key.public_key())
        .serial_number(random_serial_number())
        .not_valid_before(now - age)
        .not_valid_after(now + timedelta(days=days))
        .add_extension(BasicConstraints(ca=authority, path_length=None), critical=True)
        .add_extension(SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(AuthorityKeyIdentifier.from_issuer_public_key((issuer_key or key).public_key()), critical=False)
    )
    if addresses:
        builder = builder.add_extension(SubjectAlternativeName([_name(each) for each in addresses]), critical=False)
    if only_for_clients:
        builder = builder.add_extension(ExtendedKeyUsage([ExtendedKeyUsageOID.CLIENT_AUTH]), critical=False)
    return builder.sign(issuer_key or key, SHA256())


def _name(address: str) -> IPAddress | DNSName:
    try:
        return IPAddress(ip_address(address))
    except ValueError:
        return DNSName(address)
