"""Decode certificates and private keys, in the same way for `init`, a node's start and a reload.

Nothing here judges a certificate, because a node starts with many that `init` refuses. Each ValueError has a message
that the caller prefixes with the file's path.
"""

from base64 import b64decode
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from onevalue.common.security.certificate_chains import Chain
from onevalue.common.text.decoding import ascii_of, certificates_in, is_der, pem_blocks

PEM_SIZE_MAX = 1 << 20

_DAMAGED = "is damaged, or is not PEM. Convert a .pfx or .p12 with `openssl pkcs12 -nodes`"
_SIGNED_DATA = bytes.fromhex("06092a864886f70d010702")  # the object identifier after the header of a .p7b file
_DER_HEADER_SIZE_MAX = 6


def read_pem(path: Path) -> bytes:
    """Return a file's content. It is longer than PEM_SIZE_MAX only if the file is, and may then be incomplete."""
    with path.open("rb") as file:
        return file.read(PEM_SIZE_MAX + 1)


def decode_certificates(data: bytes) -> Chain:
    """Return the certificates in a file, in its order."""
    pem = certificates_in(data)
    if _is_pkcs7(pem or "".join(pem_blocks(data, "PKCS7"))):
        form = "DER" if is_der(data) else "PEM"
        command = f"openssl pkcs7 -print_certs -inform {form} -in FILE -out chain.pem"
        raise ValueError(f"is a PKCS #7 bundle (.p7b). Convert it with `{command}`")
    if not pem:
        return ()
    try:
        return x509.load_pem_x509_certificates(pem.encode())
    except (ValueError, x509.InvalidVersion):
        raise ValueError(_DAMAGED) from None


def is_truncated(data: bytes) -> bool:
    """Return whether a file ends within a certificate, which `decode_certificates` then leaves out."""
    text = ascii_of(data)
    return text.rfind("-----BEGIN CERTIFICATE") > text.rfind("-----END CERTIFICATE-----")


def decode_keys(data: bytes) -> list[PrivateKeyTypes]:
    """Return the private keys in a file, in its order."""
    refuse_passphrase(data)
    try:
        # Testing the primes of an RSA key takes up to a second, and OpenSSL does not require it.
        return [
            load_pem_private_key(block.encode(), None, unsafe_skip_rsa_key_validation=True)
            for block in pem_blocks(data, "PRIVATE KEY")
        ]
    except (ValueError, TypeError, UnsupportedAlgorithm):
        raise ValueError(_DAMAGED) from None


def refuse_passphrase(data: bytes) -> None:
    text = "".join(ascii_of(data).split())
    if "BEGINENCRYPTEDPRIVATEKEY" in text or "Proc-Type:4,ENCRYPTED" in text:
        raise ValueError("has a passphrase, which a service cannot enter. Remove it with `openssl pkey`")


def certificate_of(key: PrivateKeyTypes, certificates: Chain) -> x509.Certificate | None:
    """Return the key's certificate that expires last; None if it has none."""
    matching = [certificate for certificate in certificates if has_key(certificate, key)]
    return max(matching, key=lambda certificate: certificate.not_valid_after_utc, default=None)


def has_key(certificate: x509.Certificate, key: PrivateKeyTypes) -> bool:
    try:
        return certificate.public_key() == key.public_key()
    except (ValueError, UnsupportedAlgorithm):  # an unrelated CA of a bundle
        return False


def _is_pkcs7(pem: str) -> bool:
    """Look at the content of the first block, because Windows labels such a bundle as a certificate."""
    _, _, body = pem.partition("\n")
    try:
        start = b64decode(body.partition("\n")[0])
    except ValueError:
        return False
    return _SIGNED_DATA in start[: _DER_HEADER_SIZE_MAX + len(_SIGNED_DATA)]
