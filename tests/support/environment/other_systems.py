"""Hide the parts of Python that other operating systems lack, to find code that depends on them.

A program that starts with `as_on("Windows")` cannot use any module or name that is missing on Windows.
"""

from collections.abc import Mapping

MODULES: Mapping[str, str] = {
    "macOS": "",
    "Windows": "fcntl grp pwd resource termios",
}
"""Modules that cannot be imported there."""

NAMES: Mapping[str, Mapping[str, str]] = {
    "macOS": {
        "os": "eventfd fdatasync memfd_create pidfd_open pipe2 sched_getaffinity",
        "select": "epoll",
        "signal": "sigtimedwait sigwaitinfo",
        "socket": "SOCK_CLOEXEC SOCK_NONBLOCK TCP_USER_TIMEOUT",
        "time": "CLOCK_BOOTTIME pthread_getcpuclockid",
    },
    "Windows": {
        "os": "O_NONBLOCK fchmod fchown fork geteuid getuid killpg register_at_fork",
        "signal": "SIGALRM SIGHUP SIGKILL alarm pthread_sigmask setitimer",
        "socket": "EAI_ADDRFAMILY EAI_OVERFLOW EAI_SYSTEM TCP_INFO TCP_USER_TIMEOUT",
        "time": "clock_gettime",
    },
}
"""Names of other modules that are missing there, as far as Python itself can do without them on Linux."""

PROGRAM = """\
import importlib, sys
for name in {modules!r}.split():
    sys.modules[name] = None
for name, missing in {names!r}.items():
    for each in missing.split():
        vars(importlib.import_module(name)).pop(each, None)
"""


def as_on(system: str) -> str:
    """Return a Python prelude that imitates this operating system."""
    return PROGRAM.format(modules=MODULES[system], names=dict(NAMES[system]))
