"""The certificates of a node's TLS ports. Replacing one affects only new connections."""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Self, TypeVar

from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.x509 import Certificate
from OpenSSL import SSL
from twisted.internet.interfaces import IOpenSSLContextFactory
from twisted.internet.ssl import CertificateOptions, DiffieHellmanParameters
from twisted.python.filepath import FilePath
from zope.interface import implementer

from onevalue.common.errors import ConfigError
from onevalue.common.security.certificate_chains import Chain, certification_path
from onevalue.node.tls.pem_files import (
    PEM_SIZE_MAX,
    certificate_of,
    decode_certificates,
    decode_keys,
    has_key,
    is_truncated,
    read_pem,
    refuse_passphrase,
)

T = TypeVar("T")

_REJECTIONS = frozenset({42, 43, 44, 45, 46, 48, 51})
"""The TLS alerts about a certificate (RFC 8446, 6.2). 51 is what a client sends if its CA only has the same name."""

FileVersions = tuple[tuple[int, int, int], ...]


@dataclass(frozen=True, slots=True)
class KeyPair:
    """A certificate with its key.

    Attributes:
        spare_context: for handshakes in memory, because a context cannot be changed once it has had a connection.
        chain: empty if only OpenSSL's lenient parser can read the certificate.
    """

    context: SSL.Context
    spare_context: SSL.Context
    chain: Chain
    versions: FileVersions


@dataclass(frozen=True, slots=True)
class TlsFiles:
    certificate: Path
    key: Path
    extra_chain: Path | None
    dh_parameters: Path | None
    method: str | None

    @classmethod
    def from_arguments(cls, arguments: Mapping[str, str]) -> Self:
        """Take the files from an `ssl:` description, with Twisted's defaults."""

        def path_of(name: str) -> Path | None:
            return Path(arguments[name]).absolute() if name in arguments else None

        key = path_of("privateKey") or Path("server.pem").absolute()
        certificate = path_of("certKey") or key
        return cls(certificate, key, path_of("extraCertChain"), path_of("dhParameters"), arguments.get("sslmethod"))

    def are_hidden(self) -> bool:
        """Return whether a directory's permissions hide a file, as they may once a node has dropped its privileges."""
        try:
            self._versions()
        except OSError as error:
            return isinstance(error, PermissionError)
        return False

    def differ_from(self, pair: KeyPair) -> bool:
        try:
            return self._versions() != pair.versions
        except OSError:
            return True

    def read(self) -> KeyPair:
        """Raise ConfigError if a file is unusable, or the key does not match."""
        try:
            pair = self._read()
        except OSError as error:
            raise ConfigError(f"cannot read {error.filename}: {error.strerror}") from None
        except SSL.Error as error:
            raise ConfigError(f"OpenSSL refuses the files: {_reason_of(error)}") from None
        if self.differ_from(pair):
            raise ConfigError("the files changed while they were being read")
        return pair

    def _read(self) -> KeyPair:
        versions = self._versions()
        _decoded(self.key, refuse_passphrase)  # OpenSSL would prompt for it
        extra_chain = () if self.extra_chain is None else _decoded(self.extra_chain, _some_certificates)
        try:
            return self._decoded_pair(extra_chain, versions)
        except (ConfigError, SSL.Error):
            with suppress(SSL.Error):
                return self._lenient_pair(extra_chain, versions)
            raise

    def _decoded_pair(self, extra_chain: Chain, versions: FileVersions) -> KeyPair:
        key = _decoded(self.key, _first_key)
        chain = self._led_by_certificate_of(key, _decoded(self.certificate, _whole_chain))
        chain += [certificate for certificate in extra_chain if certificate not in chain]
        contexts = self._new_context(), self._new_context()
        for context in contexts:
            try:
                use_pair(context, key, chain)
            except TypeError:
                raise ConfigError(f"{self.key} has a kind of key that TLS cannot use") from None
        return KeyPair(*contexts, chain, versions)

    def _led_by_certificate_of(self, key: PrivateKeyTypes, certificates: Chain) -> list[Certificate]:
        """Return all the certificates, in an order that TLS allows."""
        if has_key(certificates[0], key):
            return list(certificates)
        leaf = certificate_of(key, certificates)
        if leaf is None:
            raise ConfigError(f"{self.certificate} does not match the key {self.key}")
        path = certification_path([leaf], certificates)
        return path + [certificate for certificate in certificates if certificate not in path]

    def _lenient_pair(self, extra_chain: Chain, versions: FileVersions) -> KeyPair:
        """Let OpenSSL read what only it supports, such as a TRUSTED CERTIFICATE or an RSA-PSS key."""
        contexts = self._new_context(), self._new_context()
        for context in contexts:
            context.use_privatekey_file(str(self.key))
            context.use_certificate_chain_file(str(self.certificate))
            context.check_privatekey()
            for issuer in extra_chain:
                context.add_extra_chain_cert(issuer)
        chain: Chain = ()
        with suppress(ConfigError):
            chain = _decoded(self.certificate, decode_certificates)
        return KeyPair(*contexts, [*chain, *extra_chain], versions)

    def _new_context(self) -> SSL.Context:
        """Return Twisted's TLS settings without a pair, since it takes only pyOpenSSL's deprecated X509 and PKey."""
        method = None if self.method is None else getattr(SSL, self.method)
        parameters = None
        if self.dh_parameters is not None:
            parameters = DiffieHellmanParameters.fromFile(FilePath(str(self.dh_parameters)))
        context: SSL.Context = CertificateOptions(method=method, dhParameters=parameters).getContext()
        return context

    def _versions(self) -> FileVersions:
        stats = [path.stat() for path in (self.certificate, self.key, self.extra_chain) if path is not None]
        return tuple((stat.st_ino, stat.st_size, stat.st_mtime_ns) for stat in stats)


def use_pair(context: SSL.Context, key: PrivateKeyTypes, chain: Chain) -> None:
    """Make a server send this chain. Raise SSL.Error if OpenSSL refuses it, or TypeError if the key cannot sign."""
    context.use_certificate(chain[0])
    context.use_privatekey(key)  # type: ignore[arg-type]
    context.check_privatekey()
    for issuer in chain[1:]:
        context.add_extra_chain_cert(issuer)


def _decoded(path: Path, decode: Callable[[bytes], T]) -> T:
    try:
        return decode(read_pem(path))
    except ValueError as error:
        raise ConfigError(f"{path} {error}") from None


def _whole_chain(data: bytes) -> Chain:
    if len(data) > PEM_SIZE_MAX:
        raise ValueError(f"is larger than {PEM_SIZE_MAX} bytes")
    if is_truncated(data):
        raise ValueError("is truncated: its last certificate has no end")
    return _some_certificates(data)


def _some_certificates(data: bytes) -> Chain:
    if not (certificates := decode_certificates(data)):
        raise ValueError("contains no certificate in PEM")
    return certificates


def _first_key(data: bytes) -> PrivateKeyTypes:
    if not (keys := decode_keys(data)):
        raise ValueError("contains no private key in PEM")
    return keys[0]


def _reason_of(error: SSL.Error) -> str:
    return ", ".join(reason for _, _, reason in error.args[0])


@implementer(IOpenSSLContextFactory)
class ServedCertificate:
    """The current pair of all ports that name the same files.

    Attributes:
        on_rejection: called with the address of each client that rejects the certificate.
    """

    def __init__(self, files: TlsFiles) -> None:
        self.files = files
        self.on_rejection: Callable[[str], None] = lambda _: None
        self.use(files.read())

    def use(self, pair: KeyPair) -> None:
        pair.context.set_info_callback(self._on_tls_event)
        self.pair = pair

    def getContext(self) -> SSL.Context:
        return self.pair.context

    def _on_tls_event(self, connection: SSL.Connection, event: int, alert: int) -> None:
        if event == SSL.SSL_CB_READ_ALERT and (alert & 0xFF) in _REJECTIONS:
            self.on_rejection(connection.get_app_data().getPeer().host)


ServedCertificates = dict[TlsFiles, ServedCertificate]
