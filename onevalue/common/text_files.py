"""Read text as people, editors and shells save it, with the same result as if it were plain UTF-8.

All text from files, standard input, bodies of requests and editors comes in here. Notepad and Excel put a mark before
it (BOM), and `> FILE` of PowerShell 5 writes UTF-16.
"""

import re
from base64 import b64encode
from codecs import BOM_UTF8, BOM_UTF16_BE, BOM_UTF16_LE, BOM_UTF32_BE, BOM_UTF32_LE

_MARK = "\ufeff"

_CERTIFICATE = re.compile(r"-----BEGIN (?:\w+ )?CERTIFICATE-----.*?-----END (?:\w+ )?CERTIFICATE-----", re.DOTALL)
_DER = b"\x30\x82"  # how a certificate begins that Windows has exported without PEM, and no text

_MARKED = (
    (BOM_UTF32_LE, "utf-32-le"),
    (BOM_UTF32_BE, "utf-32-be"),
    (BOM_UTF16_LE, "utf-16-le"),
    (BOM_UTF16_BE, "utf-16-be"),
)
"""Encodings by their marks. Those of UTF-32 stand first, as one of them begins with a mark of UTF-16."""


def utf8_of(data: bytes, errors: str = "strict") -> bytes:
    """Return a text in UTF-8 and without a mark. Bytes that are no UTF-8 come back as they are.

    Raises:
        UnicodeDecodeError: the text begins as UTF-16 or UTF-32, and is broken. With other `errors` than strict it is
            read all the same (see `bytes.decode`).
    """
    if data[:2].isascii() and 0 not in data[:2]:  # as nearly all texts; no mark begins so
        return data
    if data.startswith(BOM_UTF8):
        return data.decode("utf-8", "surrogateescape").lstrip(_MARK).encode("utf-8", "surrogateescape")
    encoding = next((name for mark, name in _MARKED if data.startswith(mark)), None)
    if encoding is None and b"\0" in data[:2]:  # no text begins so, unless it is UTF-16 without its mark
        encoding = "utf-16-be" if data.startswith(b"\0") else "utf-16-le"
    return data if encoding is None else data.decode(encoding, errors).lstrip(_MARK).encode(errors=errors)


def text_of(data: bytes, errors: str = "strict") -> str:
    """Return the text in the bytes of a file, with a line feed as the end of each line.

    Args:
        data: the bytes.
        errors: what to do with bytes that are no UTF-8, as in `bytes.decode`.

    Raises:
        UnicodeDecodeError: the bytes are in no known encoding.
    """
    return utf8_of(data, errors).decode("utf-8", errors).replace("\r\n", "\n").replace("\r", "\n")


def certificates_in(data: bytes) -> str:
    """Return the certificates in the bytes of a file as PEM, without the texts around them; "" if there are none."""
    if data.startswith(_DER):
        text = b64encode(data).decode()
        lines = "\n".join(text[at : at + 64] for at in range(0, len(text), 64))
        return f"-----BEGIN CERTIFICATE-----\n{lines}\n-----END CERTIFICATE-----\n"
    return "".join(f"{found[0]}\n" for found in _CERTIFICATE.finditer(text_of(data, "replace")))
