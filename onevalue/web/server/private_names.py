"""The private names of Twisted's `HTTPChannel` that this package uses.

Any release of Twisted may remove one. A node would then report that it is ready, and fail its requests.
"""

from inspect import getmembers, isfunction

from twisted.web.http import HTTPChannel

import twisted
from onevalue.common.errors import ConfigError

PRIVATE_NAMES = (
    "_buffer",
    "_busyReceiving",
    "_command",
    "_dataBuffer",
    "_path",
    "_receivedHeaderCount",
    "_receivedHeaderSize",
    "_respondToBadRequestAndDisconnect",
    "_version",
)

TESTED_TWISTED = "26.10.0"
"""A version that has all the names."""


def check_private_names() -> None:
    """Raise ConfigError if the installed Twisted lacks one of the names."""
    known = set(dir(HTTPChannel))
    for _, method in getmembers(HTTPChannel, isfunction):
        known.update(method.__code__.co_names)  # some attributes exist only while a request is parsed
    missing = [name for name in PRIVATE_NAMES if name not in known]
    if missing:
        raise ConfigError(
            f"cannot serve HTTP with Twisted {twisted.__version__}, whose HTTPChannel lacks {', '.join(missing)}. "
            f"Upgrade OneValue, or install twisted=={TESTED_TWISTED}"
        )
