"""`onevalue run`: start a node in the foreground, with short log lines for people."""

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
from onevalue.node.options import Options
from onevalue.node.process import stop


class RunOptions(Options):
    """The options of `twistd onevalue`, with no line of members and state every 5 s."""

    synopsis = """\
Start a node on this host, until you press Ctrl-C.

  onevalue run                                         one node, for this host alone
  onevalue run --join 10.0.0.1,10.0.0.2,10.0.0.3       a cluster: the same line on every host
  onevalue run --join ... --key-file K --token-file T  a closed one; `onevalue init` makes both files

Usage: onevalue run [options]"""
    help_command = "onevalue run --help"
    debug_interval_s = 0.0


def run(words: Sequence[str]) -> int:
    """Run a node until SIGINT or SIGTERM; return the exit status.

    Raises:
        SystemExit: the node cannot start; standard error says why, in one line.
    """
    options = RunOptions()
    try:
        options.parseOptions(words)
    except UsageError as error:
        sys.stderr.write(f"onevalue run: {error}\n{options.getUsage()}")
        return Exit.USAGE
    levels = LogLevelFilterPredicate(LogLevel.warn)
    levels.setLogLevelForNamespace("onevalue", LogLevel.info)
    observer = FilteringLogObserver(FileLogObserver(sys.stderr, _line_of), [levels])
    globalLogBeginner.beginLoggingTo([observer], redirectStandardIO=False)
    node = makeService(options)

    from twisted.internet import reactor  # noqa: PLC0415  # importing it installs it

    node.privilegedStartService()
    node.startService()
    reactor.addSystemEventTrigger("before", "shutdown", node.stopService)
    reactor.callWhenRunning(_stop_at_signals, reactor)
    reactor.run()
    return Exit.DONE


def _stop_at_signals(reactor: Any) -> None:
    """Stop at the first SIGINT or SIGTERM. Twisted's own handlers log a traceback at the second."""
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: reactor.callFromThread(stop, reactor))


def _line_of(event: LogEvent) -> str:
    """Return `12:34:56 what happened`; a level above info stands before the text, a traceback behind it."""
    level = event["log_level"]
    when = datetime.fromtimestamp(event["log_time"]).astimezone()
    mark = "" if level is LogLevel.info else f"{level.name}: "
    return f"{when:%H:%M:%S} {mark}{eventAsText(event, includeTimestamp=False, includeSystem=False)}\n"
