"""Run `twistd` with a reactor that appends the CPU time of each long turn to the file in TURNS_FILE, in seconds."""

import os
import time

from twisted.internet.epollreactor import EPollReactor
from twisted.internet.main import installReactor
from twisted.scripts.twistd import run

RECORDED_MIN_S = 0.001


class TimedReactor(EPollReactor):
    def __init__(self, path: str) -> None:
        super().__init__()
        self._file = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
        self._began_s: float | None = None

    def doIteration(self, timeout: float | None) -> None:
        now_s = time.thread_time()
        if self._began_s is not None and now_s - self._began_s >= RECORDED_MIN_S:
            os.write(self._file, b"%f\n" % (now_s - self._began_s))
        self._began_s = now_s
        super().doIteration(timeout)


if __name__ == "__main__":
    installReactor(TimedReactor(os.environ["TURNS_FILE"]))
    run()
