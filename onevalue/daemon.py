"""A node that owns its process: what `twistd onevalue` and `onevalue run` start. The node itself is built in tap.py."""

import os
import sys

from onevalue import tap
from onevalue.common.errors import ConfigError, JournalError
from onevalue.node import process
from onevalue.node.monitoring.log_output import unblocked
from onevalue.node.service import Node
from onevalue.node.storage.copy_mark import CopyMark
from onevalue.node.systemd import SystemdNotifier, take_notify_socket
from onevalue.web.server.factory import CALLERS_MAX, CONNECTIONS_MAX, FILES_RESERVED, SPARE_FILES_MAX

__all__ = ["Options", "makeService"]


class Options(tap.Options):
    """The options of `twistd onevalue`, which logs the members and the state as the original Go program does."""

    debug_interval_s = 5.0


def makeService(options: tap.Options) -> Node:
    """Configure the process, and build a node that reloads on SIGHUP and reports to systemd.

    Raises:
        SystemExit: the journal, a secret file or the schema is unusable or missing. The message is one line.
    """
    from twisted.internet import reactor  # noqa: PLC0415  # importing it installs the default reactor

    # A node reads the clock and the file limit while it is built, so these cannot wait for startService.
    process.use_monotonic_clock(reactor)
    process.allow_open_files(CONNECTIONS_MAX + CALLERS_MAX + FILES_RESERVED + SPARE_FILES_MAX)
    systemd = take_notify_socket(os.environ)
    try:
        node = tap.makeService(options, reactor)
    except (JournalError, ConfigError) as error:
        raise SystemExit(f"onevalue: {error}") from None
    if options.parent and options.parent.get("nodaemon"):
        sys.stdout = unblocked(sys.stdout, reactor)  # twistd is about to begin its log there
    reloader = node.getServiceNamed("reloader")
    node.add(process.ProcessService(reactor, reloader.reload))
    node.getServiceNamed(CopyMark.name).marked.connect(lambda: process.stop(reactor))
    if systemd is not None:
        notices = SystemdNotifier(reactor, systemd, node.parts)
        reloader.around = notices.reloading
        node.stop_order.insert(0, notices.stopping)
        node.add(notices)  # stops last: it feeds the watchdog during a slow stop
    return node
