"""The routes by which `onevalue once` and other programs ask who runs a task (docs/once.md)."""

from collections.abc import Mapping

from klein import Klein
from twisted.web.iweb import IRequest

from onevalue.common.voters import TASK_KEEP_MAX_S
from onevalue.features.tasks.register import DEEDS, NAME, RUN, STATUS_MAX, RefusedTaskError, Run, TaskRequest
from onevalue.features.tasks.service import Tasks
from onevalue.web.requests import Body
from onevalue.web.responses import ProblemError, respond_json

ROUTE = "/v1/tasks"


class TaskRoutes:
    """GET and POST /v1/tasks.

    Attributes:
        service: has the voters decide.
    """

    def __init__(self, service: Tasks) -> None:
        self.service = service

    def add_to(self, app: Klein) -> None:
        """Register the routes on `app`."""
        app.route(ROUTE, methods=["GET"])(self.list_tasks)
        app.route(ROUTE, methods=["POST"])(self.ask_task)

    async def list_tasks(self, request: IRequest) -> bytes:
        """Answer with the last run of each task, the latest first."""
        runs = await self.service.all()
        latest = sorted(runs.items(), key=lambda each: (-each[1].began, each[0]))
        return respond_json(request, {"tasks": [_told(name, run) for name, run in latest]})

    async def ask_task(self, request: IRequest) -> bytes:
        """Begin a run, report on it, or look at one. Answer with the last run of the task."""
        asked = _request_in(Body(request, ("do", "name", "run", "over", "status", "keep")))
        try:
            run = await self.service.ask(asked)
        except RefusedTaskError as error:
            raise ProblemError(409, str(error)) from None
        return respond_json(request, {"task": None if run is None else _told(asked.name, run)})


def _request_in(body: Body) -> TaskRequest:
    """Return the request in a body. Raise ProblemError (400) if it is none."""
    do, name = body.text("do"), body.text("name")
    if do not in DEEDS:
        raise ProblemError(400, f"do must be {', '.join(DEEDS)}")
    if not NAME.fullmatch(name):
        raise ProblemError(
            400, "the name of a task has at most 64 letters, digits and ._:/@+- and begins with a letter or a digit"
        )
    run, over = body.optional("run", (str,), ""), body.optional("over", (str,), "")
    if not all(RUN.fullmatch(each) for each in (run, over) if each) or (do in {"begin", "live", "end"} and not run):
        raise ProblemError(400, "run and over are ids of runs: 12 hex digits in lower case, made by who runs the task")
    status = body.optional("status", (int,), 0)
    if not 0 <= status <= STATUS_MAX:
        raise ProblemError(400, f"status must be an exit status from 0 to {STATUS_MAX}")
    keep: int | None = body.optional("keep", (int,), None)
    if keep is not None and not 1 <= keep <= TASK_KEEP_MAX_S:
        raise ProblemError(400, f"keep must be a number of seconds from 1 to {TASK_KEEP_MAX_S}")
    return TaskRequest(do, name, run, over, status, keep)


def _told(name: str, run: Run) -> Mapping[str, object]:
    return {"name": name, **run._asdict()}
