"""The private names of Twisted's `HTTPChannel` and TLS transport that this package uses.

Any release of Twisted may remove one. A node would then report that it is ready, and fail its requests.
"""

from inspect import getmembers, isfunction

from twisted.protocols.tls import BufferingTLSTransport
from twisted.web.http import HTTPChannel

import twisted
from onevalue.common.errors import ConfigError

PRIVATE_NAMES: dict[type, tuple[str, ...]] = {
    HTTPChannel: (
        "_buffer",
        "_busyReceiving",
        "_command",
        "_dataBuffer",
        "_path",
        "_receivedHeaderCount",
        "_receivedHeaderSize",
        "_respondToBadRequestAndDisconnect",
        "_version",
    ),
    BufferingTLSTransport: ("_aggregator",),
}

TESTED_TWISTED = "26.10.0"
"""A version that has all the names."""


def check_private_names() -> None:
    """Raise ConfigError if the installed Twisted lacks one of the names."""
    for owner, names in PRIVATE_NAMES.items():
        known = set(dir(owner))
        for _, method in getmembers(owner, isfunction):
            known.update(method.__code__.co_names)  # some attributes exist only while a request is parsed
        missing = [name for name in names if name not in known]
        if missing:
            raise ConfigError(
                f"cannot serve HTTP with Twisted {twisted.__version__}, whose {owner.__name__} lacks "
                f"{', '.join(missing)}. Upgrade OneValue, or install twisted=={TESTED_TWISTED}"
            )
