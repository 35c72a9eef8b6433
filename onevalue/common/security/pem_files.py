"""Decode certificates and private keys, in the same way for `init`, a node's start, a reload and `--ca-file`.

Nothing here judges a certificate, because a node starts with many that `init` refuses. Each ValueError has a message
that the caller prefixes with the file's path.
"""

import warnings
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from onevalue.common.security.certificate_chains import Chain
from onevalue.common.security.pem_text import NO_PEM_CERTIFICATE, NO_PEM_KEY, pem_text

PEM_SIZE_MAX = 1 << 20

UNUSABLE_KEY = (
    "has a kind of key that a node cannot use, such as RSA-PSS."
    " Reissue the certificate for a key from `openssl genpkey -algorithm RSA -out new.key`"
)

# Several public roots have the serial number 0, and an operator can do nothing about that.
warnings.filterwarnings("ignore", "Parsed a serial number which wasn't positive", module=r"onevalue\.")


def read_pem(path: Path) -> str:
    with path.open("rb") as file:
        data = file.read(PEM_SIZE_MAX + 1)
    if len(data) > PEM_SIZE_MAX:
        raise ValueError(f"is larger than {PEM_SIZE_MAX} bytes. Check that it is the right file")
    return pem_text(data)


def decode_certificates(pem: str) -> Chain:
    """Return all the certificates of a file, in its order. There is at least one."""
    if _is_truncated(pem):
        raise ValueError("is truncated: its last certificate or key has no end")
    try:
        certificates = x509.load_pem_x509_certificates(pem.encode())
    except ValueError, x509.InvalidVersion:
        raise ValueError(NO_PEM_CERTIFICATE) from None
    if pem.count("CERTIFICATE-----") != 2 * len(certificates):  # the library skips what it does not recognize
        raise ValueError(NO_PEM_CERTIFICATE)
    return certificates


def decode_private_key(pem: str) -> PrivateKeyTypes:
    """Return the first private key of a file."""
    if "BEGIN ENCRYPTED PRIVATE KEY" in pem or "Proc-Type: 4,ENCRYPTED" in pem:
        raise ValueError(
            "has a passphrase, which a service cannot enter. Remove it with `openssl pkey -in FILE -out new.key`"
        )
    try:
        # Testing the primes of an RSA key takes up to a second, and OpenSSL does not require it.
        return load_pem_private_key(pem.encode(), None, unsafe_skip_rsa_key_validation=True)
    except UnsupportedAlgorithm:
        raise ValueError(UNUSABLE_KEY) from None
    except ValueError, TypeError:
        raise ValueError(NO_PEM_KEY) from None


def certificate_of(key: PrivateKeyTypes, certificates: Chain) -> x509.Certificate | None:
    """Return the key's certificate that expires last; None if it has none."""
    matching = [certificate for certificate in certificates if has_key(certificate, key)]
    return max(matching, key=lambda certificate: certificate.not_valid_after_utc, default=None)


def has_key(certificate: x509.Certificate, key: PrivateKeyTypes) -> bool:
    try:
        return certificate.public_key() == key.public_key()
    except ValueError, UnsupportedAlgorithm:  # an unrelated CA of a bundle
        return False


def _is_truncated(pem: str) -> bool:
    """Return whether a file ends within a block, even within its first line. A reload may meet half a file."""
    last_line = pem.rpartition("\n")[2]
    ends_within_marker = last_line.startswith("-") and "-----BEGIN".startswith(last_line)
    return ends_within_marker or pem.rfind("-----BEGIN") > pem.rfind("-----END")
