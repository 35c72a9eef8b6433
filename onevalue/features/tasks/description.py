"""What the OpenAPI description says of tasks."""

from onevalue.common.voters import TASK_KEEP_MAX_S
from onevalue.features.tasks.register import DEEDS, NAME, RUN, STATUS_MAX
from onevalue.web.openapi.components import answer
from onevalue.web.openapi.document import operation
from onevalue.web.openapi.schemas import COUNT, TEXT, Description, Part, fields, listed, number, record, ref, words


def description() -> Description:
    """Return the routes, their bodies, and what they answer."""
    name: Part = {**TEXT, "pattern": f"^{NAME.pattern}$"}
    run: Part = {**TEXT, "pattern": f"^{RUN.pattern}$"}
    run_or_none: Part = {**TEXT, "pattern": f"^({RUN.pattern})?$"}
    status = number(0, STATUS_MAX)
    keep: Part = {**number(1, TASK_KEEP_MAX_S), "description": "seconds after its end at which the task is forgotten"}
    names_run = {"if": record({"do": words(("begin", "live", "end"))}), "then": record({"run": run})}
    return Description(
        operations=[
            operation(
                "GET /v1/tasks",
                "listTasks",
                "List the last run of each task, the latest first",
                answer("the tasks", record({"tasks": listed(ref("Task"))})),
                (503,),
            ),
            operation(
                "POST /v1/tasks",
                "askTask",
                "Begin a run of a task, report that it lives or has ended, forget the task, or look at it",
                answer("the last run of the task then", record({"task": {"anyOf": [ref("Task"), {"type": "null"}]}})),
                (409, 503),
                body="TaskRequest",
            ),
        ],
        schemas={
            "Task": record(
                {
                    "name": name,
                    "host": {**TEXT, "description": "the node that has the run"},
                    "run": run,
                    "began": {**COUNT, "description": "seconds since 1970, by the clock of that node"},
                    "heard": {**COUNT, "description": "when the host was last heard of; at the end, that time"},
                    "status": {**status, "type": ["integer", "null"], "description": "null if no end is known"},
                    "keep": {**keep, "type": ["integer", "null"]},
                }
            ),
            "TaskRequest": {
                **fields(
                    {"do": words(DEEDS), "name": name},
                    {
                        "run": {**run_or_none, "description": "who runs the task invents it"},
                        "over": {**run_or_none, "description": "a run that is over, or whose host is dead"},
                        "status": {**status, "description": "exit status, with `end`"},
                        "keep": keep,
                    },
                ),
                **names_run,
            },
        },
    )
