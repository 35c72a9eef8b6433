"""The guard of the unit tests: a virtual `time` for this project's code, and a record of what unit tests must not do.

Violations are recorded instead of raised, because the code under test may catch any exception.
"""

import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from typing import Any
from unittest import TestCase
from unittest.mock import patch

from twisted.internet import reactor

START_S = 1_800_000_000.0
"""What `time.time()` returns until a test calls `time.sleep`."""

_NETWORK = {"bind", "connect", "sendto", "sendmsg", "getaddrinfo", "gethostbyname", "gethostbyaddr", "getnameinfo"}
_NETWORK_EVENTS = {f"socket.{name}" for name in _NETWORK}
_PROCESS_EVENTS = {"subprocess.Popen", "os.posix_spawn", "os.fork"}


@dataclass
class _Isolation:
    violations: list[str] = field(default_factory=list)
    thread: int = field(default_factory=threading.get_ident)
    slept_s: float = 0.0
    has_children: bool = False

    def sleep(self, seconds: float) -> None:
        if self.has_children:
            self.violations.append("sleeps while a child process runs in real time")
        self.slept_s += seconds


_active: list[_Isolation] = []


@contextmanager
def isolated() -> Iterator[list[str]]:
    """Yield the list of violations in the block. In it, only `time.sleep` advances the time, and returns at once."""
    state = _Isolation()
    call_later = reactor.callLater

    def recorded_call_later(*arguments: Any, **keywords: Any) -> Any:
        if _is_ours(sys._getframe(1)) and _in_test():
            state.violations.append("sets a timer on the real reactor")
        return call_later(*arguments, **keywords)

    virtual = {"time": lambda: START_S + state.slept_s, "monotonic": lambda: state.slept_s, "sleep": state.sleep}
    with ExitStack() as stack:
        for name, function in virtual.items():
            stack.enter_context(patch.object(time, name, _for_our_code(function, getattr(time, name))))
        stack.enter_context(patch.object(reactor, "callLater", recorded_call_later))
        _active.append(state)
        stack.callback(_active.pop)
        yield state.violations


def use_virtual_time(test: TestCase) -> None:
    """Give a unit test the same time under trial as under pytest. An integration test keeps the real time.

    Trial has no hook around each test, so a test whose result depends on `time` must call this in `setUp`.
    """
    if test.id().startswith("tests.unit.") and not _active:
        test.enterContext(isolated())


def _for_our_code(virtual: Callable[..., Any], real: Callable[..., Any]) -> Callable[..., Any]:
    """Libraries keep the real clock: pytest times tests with it, and `subprocess` waits with it."""

    def either(*arguments: float) -> Any:
        function = virtual if _is_ours(sys._getframe(1)) and _in_test() else real
        return function(*arguments)

    return either


def _in_test() -> bool:
    """Return whether the caller is a unit test, and not a thread that an earlier test has left."""
    return bool(_active) and _active[-1].thread == threading.get_ident()


def _is_ours(frame: Any) -> bool:
    module = frame.f_globals.get("__name__", "")
    return module.startswith(("onevalue", "tests.", "tools.", "twisted.internet.task", "twisted.internet.defer"))


def _audit(event: str, _: tuple[Any, ...]) -> None:
    if event in _NETWORK_EVENTS and _in_test():
        _active[-1].violations.append(f"calls {event}")
    elif event in _PROCESS_EVENTS and _in_test():
        _active[-1].has_children = True


sys.addaudithook(_audit)
