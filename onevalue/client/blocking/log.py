"""The log of the blocking client's threads.

Python renews the locks of `logging` in a forked process, but not the lock inside `sys.stderr` or a log file.
"""

import logging
from typing import Any

from onevalue.client.blocking.fork_safety import delaying_forks_briefly, wait_for_slow_calls_first


class _ForkSafeLog(logging.LoggerAdapter[logging.Logger]):
    def log(self, level: int, msg: object, *args: object, **kwargs: Any) -> None:
        with delaying_forks_briefly():
            super().log(level, msg, *args, stacklevel=2, **kwargs)  # the record names the caller


LOG = _ForkSafeLog(logging.getLogger("onevalue"))

wait_for_slow_calls_first()
