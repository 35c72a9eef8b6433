"""`onevalue run`: start a node in the foreground, with concise log lines."""

import signal
import sys
from collections.abc import Sequence
from datetime import datetime
from typing import Any

from twisted.logger import (
    FileLogObserver,
    FilteringLogObserver,
    LogEvent,
    LogLevel,
    LogLevelFilterPredicate,
    eventAsText,
    globalLogBeginner,
)
from twisted.python.usage import UsageError

from onevalue.cli.subcommand import Exit
from onevalue.daemon import makeService
from onevalue.node.monitoring.log_output import unblocked
from onevalue.node.options.run_options import RunOptions
from onevalue.node.process import stop
from onevalue.node.storage.copy_mark import CopyMark


def run(words: Sequence[str]) -> int:
    """Run a node until SIGINT or SIGTERM, or until it turns out to be a copy. Return the exit status.

    Raises:
        SystemExit: the node cannot start. The reason is one line on standard error.
    """
    options = RunOptions()
    try:
        options.parseOptions(words)
    except UsageError as error:
        sys.stderr.write(f"onevalue run: {error}\n{options.getUsage()}")
        return Exit.USAGE

    from twisted.internet import reactor  # noqa: PLC0415  # importing it installs it

    levels = LogLevelFilterPredicate(LogLevel.warn)
    levels.setLogLevelForNamespace("onevalue", LogLevel.info)
    observer = FilteringLogObserver(FileLogObserver(unblocked(sys.stderr, reactor), _format_event), [levels])
    globalLogBeginner.beginLoggingTo([observer], redirectStandardIO=False)
    node = makeService(options)
    node.privilegedStartService()
    node.startService()
    reactor.addSystemEventTrigger("before", "shutdown", node.stopService)
    reactor.callWhenRunning(_stop_at_signals, reactor)
    reactor.run()
    return Exit.ERROR if node.getServiceNamed(CopyMark.name).is_copy else Exit.DONE


def _stop_at_signals(reactor: Any) -> None:
    """Stop on the first SIGINT or SIGTERM. Twisted's own handlers log a traceback on the second."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: reactor.callFromThread(stop, reactor))


def _format_event(event: LogEvent) -> str:
    """Format an event as `12:34:56 message`, with the level if it is above info, and any traceback."""
    level = event["log_level"]
    when = datetime.fromtimestamp(event["log_time"]).astimezone()
    mark = "" if level is LogLevel.info else f"{level.name}: "
    return f"{when:%H:%M:%S} {mark}{eventAsText(event, includeTimestamp=False, includeSystem=False)}\n"
