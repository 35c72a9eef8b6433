"""POST /v1/heartbeat, and the health check that reports stuck programs (store/heartbeats.py)."""

from collections.abc import Iterator

from klein import Klein
from twisted.web.iweb import IRequest

from onevalue.common.escaping import escape_controls
from onevalue.common.problems import Problem
from onevalue.store.heartbeats import FORGOTTEN_AFTER_S, STATES, WatcherMonitor
from onevalue.store.state import shortened
from onevalue.web.context import Context
from onevalue.web.requests import Body
from onevalue.web.responses import ProblemError, respond_json

NAME_SIZE_MAX = 48
"""Watcher ids and program names are truncated to this many bytes."""

_PROBLEMS = {
    "hung": ("hangs", "kill that run; if it is only slow, give `onevalue watch` a longer --stuck-after"),
    "failing": ("keeps failing", "see the log of `onevalue watch` there"),
    "silent": (
        "is frozen or was killed",
        f"restart `onevalue watch` there, or this clears {FORGOTTEN_AFTER_S / 60:g} min after its last heartbeat",
    ),
}


class Heartbeats:
    """Receives heartbeats from `onevalue watch` processes, and adds stuck programs to the health report."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._monitor = WatcherMonitor(context.clock.seconds, lambda: context.store.here.value_tag)
        context.health.checks.append(self.problems)

    def add_to(self, app: Klein) -> None:
        """Register the route on `app`."""
        app.route("/v1/heartbeat", methods=["POST"])(self.heartbeat)

    def heartbeat(self, request: IRequest) -> bytes:
        """Record the status that a watcher reports in its heartbeat."""
        body = Body(request, ("id", "program", "state"))
        watcher_id, program = (shortened(escape_controls(body.text(name)), NAME_SIZE_MAX) for name in ("id", "program"))
        if (state := body.text("state")) not in STATES:
            raise ProblemError(400, f"state must be one of {', '.join(STATES)}")
        self._monitor.take(watcher_id, program, state)
        return respond_json(request, {})

    def problems(self) -> Iterator[Problem]:
        """Yield a problem for each stuck program."""
        host = self._context.name
        for program, why in dict.fromkeys(self._monitor.stuck()):
            if why != "failing" or self._context.fleet.why_failed(host) is None:  # else /v1/applied has reported it
                what, remedy = _PROBLEMS[why]
                yield Problem(f"`watch --exec {program}` on {host} {what}", remedy, here=True)
