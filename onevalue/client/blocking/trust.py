"""Which certificates the blocking client trusts."""

import errno
import itertools
import os
import re
import ssl
import sys
import time
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from onevalue.client.blocking.fork_safety import delaying_forks
from onevalue.common.text.decoding import certificates_in

CA_BUNDLE_SIZE_MAX = 16 << 20
"""Maximum size of a client's CA file, in bytes. A system's whole bundle has about 200 KiB. A larger file is refused."""

CONTEXTS_MAX = 4
SYSTEM_STORE_LIFETIME_S = 60.0  # how long a change of the system's trust store may go unnoticed

_FIRST_OF_HASH = re.compile(r"[0-9a-f]{8}\.0")  # OpenSSL finds a CA by the hash of its name


def trusted_in(ca_file: str) -> str:
    """Return the certificates in a file as PEM. Raise OSError if it is unreadable, too large or has none."""
    with Path(ca_file).open("rb") as file:
        data = file.read(CA_BUNDLE_SIZE_MAX + 1)
    if len(data) > CA_BUNDLE_SIZE_MAX:
        raise OSError(errno.EFBIG, f"it is larger than {CA_BUNDLE_SIZE_MAX} bytes", ca_file)
    if not (found := certificates_in(data)):
        raise ssl.SSLError(f"{ca_file} contains no certificate")  # Python would fall back to the system's
    return found


def context_for(ca_file: str | None) -> ssl.SSLContext:
    """Return a shared context, because loading the system's trust store takes longer than a request.

    A CA file is read each time, so that a change takes effect at once.
    """
    kind = ssl.SSLContext  # gevent may replace the class
    if ca_file is not None:
        return _context(trusted_in(ca_file), kind)
    period = time.monotonic() // SYSTEM_STORE_LIFETIME_S
    return _context(None, (kind, period, ssl.get_default_verify_paths()))


@lru_cache(CONTEXTS_MAX)
def _context(certificates: str | None, _cache_key: object) -> ssl.SSLContext:
    return new_context(certificates)


def new_context(certificates: str | None) -> ssl.SSLContext:
    """Return a context that trusts only these certificates in PEM, or with None the system's trust store."""
    directory = _complete_system_directory() if certificates is None else None
    with delaying_forks():
        context = ssl.create_default_context(cadata=certificates, capath=directory)
    # From Python 3.13, this flag rejects a CA without the keyUsage extension. `openssl req -x509` creates such
    # CAs by default, and nodes accept them.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # allow trusting an intermediate CA
    return context


def _complete_system_directory() -> str | None:
    """Return the system's directory of CAs, if it has every certificate of the system's bundle, as on Debian.

    By default OpenSSL trusts both. It parses the whole bundle at once, which takes up to 60 ms, but opens a file of the
    directory only when it needs that CA.
    """
    paths = ssl.get_default_verify_paths()
    if sys.platform != "linux" or paths.cafile is None or paths.capath is None:
        return None
    try:
        missing = _pem_blocks(paths.cafile)
        for name in os.listdir(paths.capath):  # noqa: PTH208  # pathlib would double the time
            if _FIRST_OF_HASH.fullmatch(name):
                missing -= _blocks_of_hash(f"{paths.capath}/{name.removesuffix('.0')}")
    except OSError:
        return None
    return None if missing else paths.capath


def _blocks_of_hash(stem: str) -> set[bytes]:
    """Read STEM.0, STEM.1 and so on until one is missing, as OpenSSL does."""
    blocks: set[bytes] = set()
    with suppress(FileNotFoundError):
        for number in itertools.count():
            blocks |= _pem_blocks(f"{stem}.{number}")
    return blocks


def _pem_blocks(path: str) -> set[bytes]:
    with open(path, "rb", buffering=0) as file:  # noqa: PTH123  # likewise
        _, *blocks = file.readall().split(b"-----BEGIN ")
    return {block.partition(b"-----END ")[0] for block in blocks}
