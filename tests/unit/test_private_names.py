"""The private names of other packages that onevalue uses are still there. A new version may rename them."""

import re
import sys
from argparse import ArgumentParser
from pathlib import Path

from prometheus_client import ProcessCollector
from twisted.trial.unittest import SynchronousTestCase
from twisted.web.client import HTTPConnectionPool
from twisted.web.http import HTTPChannel

USED: dict[str, tuple[type, str]] = {
    "web/server/connection.py": (
        HTTPChannel,
        (
            "_buffer _busyReceiving _command _path _receivedHeaderCount _receivedHeaderSize _version "
            "_respondToBadRequestAndDisconnect"
        ),
    ),
    "web/server/caching_connection.py": (HTTPChannel, "_buffer _dataBuffer"),
    "common/http_client.py": (HTTPConnectionPool, "_factory _HTTP11ClientFactory"),
    "features/metrics/exposition.py": (ProcessCollector, "_boot_time"),
    "cli/main.py": (ArgumentParser, "_negative_number_matcher"),
    "cli/completion.py": (ArgumentParser, "_actions"),
}
"""For each module of onevalue the class of the other package, and its private names."""


class PrivateNamesTests(SynchronousTestCase):
    """Names that have no public counterpart."""

    def test_they_are_still_there(self) -> None:
        """Find each in the modules of its class and of the classes above it."""
        for module, (owner, names) in USED.items():
            files = [getattr(sys.modules[each.__module__], "__file__", None) or "" for each in owner.__mro__]
            source = "".join(Path(file).read_text("utf-8") for file in files if file.endswith(".py"))
            missing = [name for name in names.split() if not re.search(rf"\b{name}\b", source)]
            where = f"{owner.__module__}.{owner.__qualname__}"
            assert missing == [], f"this version of {where} lacks names that onevalue/{module} uses"
