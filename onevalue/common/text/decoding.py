"""Decode text in any encoding that editors and shells commonly use, with the same result as for plain UTF-8.

All input from files, standard input, request bodies and editors passes through here. Notepad and Excel add a byte order
mark (BOM), and redirection in PowerShell 5 writes UTF-16.
"""

import re
from base64 import b64encode
from codecs import BOM_UTF8, BOM_UTF16_BE, BOM_UTF16_LE, BOM_UTF32_BE, BOM_UTF32_LE

_BOM = "\ufeff"

_PEM_LINE_LENGTH = 64
_DER = b"\x30\x82"  # the start of a DER certificate, as Windows exports it

_ENCODINGS = (
    (BOM_UTF32_LE, "utf-32-le"),
    (BOM_UTF32_BE, "utf-32-be"),
    (BOM_UTF16_LE, "utf-16-le"),
    (BOM_UTF16_BE, "utf-16-be"),
)
"""Encodings by BOM. UTF-32 comes first, because its little-endian BOM starts with that of UTF-16."""


def utf8_of(data: bytes, errors: str = "strict") -> bytes:
    """Convert to UTF-8 without a BOM. Invalid UTF-8 is returned unchanged.

    Raises:
        UnicodeDecodeError: the data is invalid UTF-16 or UTF-32, and `errors` is strict.
    """
    if data[:2].isascii() and 0 not in data[:2]:  # the common case; no BOM starts like this
        return data
    if data.startswith(BOM_UTF8):
        return data.decode("utf-8", "surrogateescape").lstrip(_BOM).encode("utf-8", "surrogateescape")
    encoding = next((name for mark, name in _ENCODINGS if data.startswith(mark)), None)
    if encoding is None and b"\0" in data[:2]:  # UTF-16 without a BOM
        encoding = "utf-16-be" if data.startswith(b"\0") else "utf-16-le"
    if encoding is None:
        return data
    return data.decode(encoding, errors).lstrip(_BOM).encode(errors=errors)


def text_of(data: bytes, errors: str = "strict") -> str:
    """Decode a file, and normalize its line endings. `errors` and UnicodeDecodeError are as in `bytes.decode`."""
    return utf8_of(data, errors).decode("utf-8", errors).replace("\r\n", "\n").replace("\r", "\n")


def certificates_in(data: bytes) -> str:
    """Extract the certificates of a PEM or DER file as PEM; "" if there are none."""
    if is_der(data):
        return _pem_block("CERTIFICATE", b64encode(data).decode())
    return "".join(pem_blocks(data, "CERTIFICATE"))


def is_der(data: bytes) -> bool:
    return data.startswith(_DER)


def pem_blocks(data: bytes, kind: str) -> list[str]:
    """Return the blocks of one kind in the form that OpenSSL writes. "PRIVATE KEY" also finds an "RSA PRIVATE KEY"."""
    label = rf"(?:\w+ )?{kind}"
    found = re.findall(rf"-----BEGIN ({label})-----(.*?)-----END {label}-----", ascii_of(data), re.DOTALL)
    return [_pem_block(name, "".join(body.split())) for name, body in found]


def ascii_of(data: bytes) -> str:
    """Return the ASCII in any encoding, even if `cat` has joined several. UTF-16 and UTF-32 only add zeros to it."""
    return data.replace(b"\0", b"").decode("ascii", "ignore")


def _pem_block(label: str, body: str) -> str:
    lines = "".join(f"{body[at : at + _PEM_LINE_LENGTH]}\n" for at in range(0, len(body), _PEM_LINE_LENGTH))
    return f"-----BEGIN {label}-----\n{lines}-----END {label}-----\n"
