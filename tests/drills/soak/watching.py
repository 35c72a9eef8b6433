"""One Python program of the drill. Its arguments are its name and the addresses of its nodes.

It prints a line of JSON for each change that it sees. For the input "keys" or "document", it prints what it reads then.
"""

import json
import logging
import sys
import threading
import time

import onevalue
from tests.drills.soak.document import OUTSIDER, flag_of, initial_keys, is_in_rule, release_keys, values_of


class Watching:
    def __init__(self, name, addresses):
        self._watch = onevalue.Nodes(addresses).watch(default={}, name=name)
        self._team_keys = initial_keys()
        self._initial = self._team_keys | dict.fromkeys(release_keys(), 0)
        self._last = self._initial
        self._printing = threading.Lock()

    def serve(self):
        self._watch.observe(self._report_change)
        for line in sys.stdin:
            document = self._watch.value
            self._print(response=document if line.strip() == "document" else values_of(self._team_keys, document))

    def _report_change(self, reading):
        now_s = time.monotonic()
        keys = values_of(self._initial, reading.value)
        changes = {key: keys.get(key) for key, _ in keys.items() ^ self._last.items()}
        self._last = keys
        flags = [flag_of(key) for key in changes if is_in_rule(key)]
        escaped = [flag for flag in flags if self._watch.enabled(flag, default=True, **OUTSIDER)]
        self._print(at_s=now_s, changes=changes, escaped=escaped)

    def _print(self, **fields):
        with self._printing:
            print(json.dumps(fields), flush=True)


if __name__ == "__main__":
    logging.basicConfig(format="%(asctime)s %(message)s")
    Watching(sys.argv[1], sys.argv[2:]).serve()
