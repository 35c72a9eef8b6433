"""`onevalue.get`, `onevalue.watch` and the package's other functions: the methods of `Nodes`, for ONEVALUE_URL.

Each call reads the variables, because a program may load them after its imports, as with `load_dotenv()`.
"""

from collections.abc import Callable
from functools import wraps
from types import MethodType
from typing import Concatenate

from onevalue.client.blocking.nodes import Nodes, here


def _as_function[**Arguments, Result](
    name: str, method: Callable[Concatenate[Nodes, Arguments], Result]
) -> Callable[Arguments, Result]:
    @wraps(MethodType(method, Nodes))  # bound, so that `help` and mock's `autospec` see no `self`
    def function(*arguments: Arguments.args, **options: Arguments.kwargs) -> Result:
        bound: Callable[Arguments, Result] = getattr(here(), name)  # a program's test may have patched it
        return bound(*arguments, **options)

    function.__module__ = __name__  # pickle finds a function by these two
    function.__qualname__ = name
    return function


get = _as_function("get", Nodes.get)
set = _as_function("set", Nodes.set)  # noqa: A001  # as in the CLI
patch = _as_function("patch", Nodes.patch)
set_enabled = _as_function("set_enabled", Nodes.set_enabled)
watch = _as_function("watch", Nodes.watch)
