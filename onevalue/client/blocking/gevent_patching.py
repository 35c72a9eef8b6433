"""Learn when gevent patches the standard library, as a gunicorn worker does just after its fork.

A native thread that runs meanwhile gets a mix of native and cooperative locks, and can crash on them. So a watch ends
its threads before the patch, and starts them again afterwards, as greenlets.
"""

import importlib
import sys
from collections.abc import Callable
from dataclasses import dataclass

from onevalue.client.blocking.fork_safety import delaying_forks


@dataclass(frozen=True)
class _Subscriber:
    before: Callable[[], object]
    after: Callable[[], object]

    def __call__(self, event: object) -> None:
        events = sys.modules["gevent.events"]
        if isinstance(event, events.GeventWillPatchAllEvent) and event.will_patch_module("thread"):
            self.before()
        elif isinstance(event, events.GeventDidPatchAllEvent) and event.patch_all_arguments.get("thread"):
            self.after()


def call_around_patching(before: Callable[[], object], after: Callable[[], object]) -> None:
    """Have `patch_all` call these functions, if the process has imported it. Repeating this has no effect."""
    if "gevent.monkey" not in sys.modules:
        return
    # OpenFeature's SDK starts a watch in a thread. A child that is forked during this import would hang on its lock.
    with delaying_forks():
        subscribers = importlib.import_module("gevent.events").subscribers
    subscriber = _Subscriber(before, after)
    if subscriber not in subscribers:
        subscribers.append(subscriber)
