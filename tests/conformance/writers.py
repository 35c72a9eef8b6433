"""Writers that write steadily while members come and go, and remember which writes were acknowledged."""

import threading
from http.client import HTTPException
from itertools import count, cycle

WRITE_PAUSE_S = 0.5
WRITE_TIME_MAX_S = 10


class Writer:
    """Adds switches to one team's keys, at each member in turn, whether it runs or not.

    Each write has a key of its own, so that no later write can hide its loss.

    Attributes:
        acknowledged: the member that acknowledged each key.
        refusals: the responses that a restart does not explain.
    """

    def __init__(self, team, members):
        self.team = team
        self.acknowledged = {}
        self.refusals = []
        self._members = cycle(members)
        self._numbers = count()
        self._is_stopping = threading.Event()
        self._thread = None

    def start(self):
        self._is_stopping.clear()
        self._thread = threading.Thread(target=self._write_steadily)
        self._thread.start()

    def stop(self):
        self._is_stopping.set()
        if self._thread is not None:
            self._thread.join()

    def lost_in(self, value):
        """Return the acknowledged writes that a document lacks."""
        return [
            f"{self.team}.{key} (written at {member})"
            for key, member in self.acknowledged.items()
            if value[self.team].get(key) is not True
        ]

    def _write_steadily(self):
        while not self._is_stopping.wait(WRITE_PAUSE_S):
            self._write(f"added{next(self._numbers)}", next(self._members))

    def _write(self, key, member):
        try:
            response = member.request("PATCH", "/v1/value", {self.team: {key: True}}, WRITE_TIME_MAX_S)
        except OSError, HTTPException:
            return  # the member is down, and the write may or may not take effect
        if response.status == 200:
            self.acknowledged[key] = member.name
        elif response.status != 503:  # a member that starts or stops is unavailable
            self.refusals.append(f"{member.name} refused {self.team}.{key} with {response.status}: {response.text}")
