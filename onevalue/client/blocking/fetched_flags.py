"""Flags for a process that is suspended between its calls, and so cannot keep a stream open."""

import secrets
from contextlib import closing
from typing import Any

from onevalue.client.blocking.log import LOG
from onevalue.client.blocking.nodes import Nodes, here
from onevalue.client.blocking.subscription import Disconnected, Subscription
from onevalue.client.flags.reader import FlagReader
from onevalue.client.streams.event_stream import StateFollower
from onevalue.client.streams.outage_log import OutageLog
from onevalue.client.streams.watching import Received
from onevalue.common.protocol.usage_report import Declaration
from onevalue.document.values import Value


class FetchedFlags(FlagReader):
    """Flags that change only in `refresh`. As in a watch, no key goes back to an older value.

    Args:
        nodes: by default, those of ONEVALUE_URL.
    """

    def __init__(self, nodes: Nodes | None = None) -> None:
        super().__init__()
        self._nodes = nodes or here()
        self._follower = StateFollower(declaration=Declaration.NONE)
        self._current: Value = None

    @property
    def value(self) -> Any:
        """The document, which you must not modify; None until a node has responded."""
        return self._current

    def refresh(self) -> bool:
        """Fetch what has changed. If no node responds, log a warning, keep the flags, and return False."""
        outages = OutageLog(self._nodes.urls, LOG.warning)
        subscription = Subscription(self._nodes, self._follower, secrets.SystemRandom())
        with closing(subscription.__iter__()) as events:
            for event in events:
                if isinstance(event, Received) and self._follower.has_state and self._follower.reading is not None:
                    if event.readings:
                        self._current = self._nodes.place.read(event.readings[-1]).value
                    return True
                if isinstance(event, Disconnected):
                    outages.note_failure(event.url, event.reason)
                    if outages.have_all_failed:
                        break
        LOG.warning("no node has sent its value, continuing with the last flags or the defaults: %s", outages.reasons)
        return False

    def _document(self) -> Value:
        return self._current
