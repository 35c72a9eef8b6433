"""The conformance driver for `onevalue watch --exec`. It evaluates flags in the value that the last run received."""

import json
import os
import signal
import subprocess
import sys
import threading
from functools import partial

from protocol import evaluate_with, serve

import onevalue

END_WITH_PARENT = ["setpriv", "--pdeathsig", "KILL"]
PRINT_INPUT_AS_ONE_LINE = r"tr -d '\n'; echo"


class LastValue(onevalue.FixedFlags):
    """Skips the scan of the document at each read, which is too slow for 10,000 checks among thousands of flags."""

    def _document(self):
        return self.value


def receive():
    for line in watcher.stdout:
        flags.value = json.loads(line)
    os._exit(watcher.wait())


def stop(*_):
    """Let the watcher sign off, as a service manager would."""
    watcher.terminate()
    os._exit(watcher.wait())


signal.signal(signal.SIGTERM, stop)
flags = LastValue({})
command = [sys.executable, "-m", "onevalue.cli.main", "watch", "--exec", "sh", "-c", PRINT_INPUT_AS_ONE_LINE]
watcher = subprocess.Popen([*END_WITH_PARENT, *command], stdout=subprocess.PIPE)
threading.Thread(target=receive, daemon=True).start()
serve(partial(evaluate_with, flags))
